//! The Bloom filter of a section, which spares a lookup the runs without its key. Its bits are a stored format.
//!
//! A key sets six bits in one block of 64 bytes. About one in a hundred absent keys passes.

use siphasher::sip128::SipHasher13;

const BLOCK_BYTES: usize = 64;
const KEYS_PER_BLOCK: usize = 48;
const PROBES: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash {
    block: u64,
    bits: u64,
}

impl KeyHash {
    pub(crate) fn of(stem: &[u8]) -> Self {
        let hash = SipHasher13::new().hash(stem);
        Self {
            block: hash.h1,
            bits: hash.h2,
        }
    }

    /// The position and the mask of each of its bits in a filter of `len` bytes.
    fn probes(self, len: usize) -> impl Iterator<Item = (usize, u8)> {
        let blocks = (len / BLOCK_BYTES).max(1) as u64;
        let start = crate::types::to_usize(self.block % blocks) * BLOCK_BYTES;
        (0..PROBES).map(move |probe| {
            let bit = (self.bits >> (9 * probe) & 511) as usize;
            (start + bit / 8, 1 << (bit % 8))
        })
    }
}

pub(crate) fn build(keys: &[KeyHash]) -> Vec<u8> {
    let len = keys.len().div_ceil(KEYS_PER_BLOCK) * BLOCK_BYTES;
    let mut filter = vec![0; len];
    for (at, mask) in keys.iter().flat_map(|key| key.probes(len)) {
        if let Some(byte) = filter.get_mut(at) {
            *byte |= mask;
        }
    }
    filter
}

pub(crate) fn may_contain(filter: &[u8], key: KeyHash) -> bool {
    key.probes(filter.len())
        .all(|(at, mask)| filter.get(at).is_none_or(|byte| byte & mask != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_passes_its_keys_and_few_others() {
        let hash = |n: u32| KeyHash::of(&n.to_be_bytes());
        let filter = build(&(0..10_000).map(hash).collect::<Vec<_>>());
        let passing =
            |keys: std::ops::Range<u32>| keys.filter(|n| may_contain(&filter, hash(*n))).count();
        assert_eq!(passing(0..10_000), 10_000);
        assert!(passing(10_000..20_000) < 150);
    }
}
