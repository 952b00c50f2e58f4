//! Records as most are: no number of them has more than two bytes. Appends, scans and the cleaner spend their time here.
//! Implements records.md 2.9 for those; nothing here is an error, as the general code reads and writes all others, and says
//! what is wrong.

#![allow(clippy::inline_always)] // each caller keeps in registers what it wants, and nothing else is computed

use super::record::{Body, Header, Span};
use super::varint::{zigzag_decode32, zigzag_encode64};

/// Length, attributes, both deltas and the key's length: with them in one array no place needs a check.
const FRONT_BYTES: usize = 9;
/// Stored numbers below this have two bytes at most.
const SHORT_END: u64 = 1 << 14;
/// No usual record has a longer body.
pub(super) const BODY_BYTES_MAX: usize = (1 << 13) - 1;
/// How the length of a null key or value is stored: -1.
const NULL_LEN: u32 = 1;

/// The record at `start` of `bytes`, and where the next one begins. `None` if it is not usual, be it that it is wrong.
#[inline(always)]
pub(super) fn read(bytes: &[u8], start: usize) -> Option<(Body, usize)> {
    // No place in it is beyond what a span can say.
    i32::try_from(bytes.len()).ok()?;
    let front: &[u8; FRONT_BYTES] = bytes
        .get(start..start.wrapping_add(FRONT_BYTES))?
        .try_into()
        .ok()?;
    let mut at = 0;
    let len = take(front, &mut at).filter(|len| len & 1 == 0)?;
    // By the length alone: the processor goes on to the next record while it checks this one.
    let end = start + at + len as usize / 2;
    // The attributes of a record are unused.
    at += 1;
    let timestamp_delta = take(front, &mut at)?;
    let offset_delta = take(front, &mut at)?;
    let key_len = take(front, &mut at)?;
    at += start;
    let key = span(key_len, &mut at)?;
    let value = span(take(bytes, &mut at)?, &mut at)?;
    // That something is left says that key and value end inside the record.
    let (headers, header_count) = if *bytes.get(at)? == 0 && end.wrapping_sub(at) == 1 {
        (Span::default(), 0)
    } else {
        headers(bytes.get(at..end)?, end)?
    };
    let body = Body {
        timestamp_delta: i64::from(zigzag_decode32(timestamp_delta)),
        offset_delta: zigzag_decode32(offset_delta),
        key,
        value,
        headers,
        header_count,
    };
    Some((body, end))
}

/// The offset delta of the record at `start`, and where the next one begins. Its other fields are not looked at.
#[inline(always)]
pub(super) fn skip(bytes: &[u8], start: usize) -> Option<(i32, usize)> {
    let front: &[u8; FRONT_BYTES] = bytes.get(start..)?.first_chunk()?;
    let mut at = 0;
    let len = take(front, &mut at).filter(|len| len & 1 == 0)?;
    let end = start + at + len as usize / 2;
    // The attributes and the timestamp.
    at += 1;
    take(front, &mut at)?;
    let offset_delta = zigzag_decode32(take(front, &mut at)?);
    (start + at < end && end <= bytes.len()).then_some((offset_delta, end))
}

/// Place and number of the headers that are all of `rest`, which ends at `end`.
#[inline(never)]
#[cold]
fn headers(rest: &[u8], end: usize) -> Option<(Span, u32)> {
    let mut at = 0;
    let count = take(rest, &mut at).filter(|&count| count != 0 && count & 1 == 0)? / 2;
    let rest = rest.get(at..)?;
    let left = (0..count).try_fold(rest, |left, _| Some(header(left)?.1))?;
    left.is_empty()
        .then_some((Span::new(end - rest.len(), rest.len())?, count))
}

/// The header at the front of `bytes`, and the bytes after it.
#[inline(always)]
pub(super) fn header(bytes: &[u8]) -> Option<(Header<'_>, &[u8])> {
    let (key, rest) = field(bytes)?;
    let (value, rest) = field(rest)?;
    Some((Header { key: key?, value }, rest))
}

/// The key or value at the front of `bytes`, and the bytes after it.
#[inline(always)]
fn field(bytes: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    let (len, rest) = match bytes {
        [a, rest @ ..] if a & 0x81 == 0 => (usize::from(*a), rest),
        [1, rest @ ..] => return Some((None, rest)),
        [a, b @ ..0x80, rest @ ..] if a & 0x81 == 0x80 => {
            (usize::from(a & 0x7f) | usize::from(*b) << 7, rest)
        }
        _ => return None,
    };
    let (field, rest) = rest.split_at_checked(len / 2)?;
    Some((Some(field), rest))
}

/// A number of one or two bytes, as it is stored.
#[inline(always)]
fn take(bytes: &[u8], at: &mut usize) -> Option<u32> {
    let a = *bytes.get(*at)?;
    if a < 0x80 {
        *at += 1;
        return Some(u32::from(a));
    }
    let b = *bytes.get(*at + 1)?;
    *at += 2;
    (b < 0x80).then(|| u32::from(a) + (u32::from(b) << 7) - 0x80)
}

/// The place of a key or value of this stored length, which may lie beyond the end of the record.
#[inline(always)]
#[allow(clippy::cast_possible_truncation)] // the caller saw to it that every place fits
fn span(len: u32, at: &mut usize) -> Option<Span> {
    if len & 1 != 0 {
        return (len == NULL_LEN).then_some(Span::NULL);
    }
    let (start, len) = (*at as u32, len / 2);
    *at += len as usize;
    Some(Span { start, len })
}

/// Writes a record to the front of `out`; its size. `None` if it is not usual or does not fit; `out` may be
/// changed then.
#[inline(always)]
pub(super) fn write<'a>(
    out: &mut [u8],
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
) -> Option<usize> {
    let stored_len =
        |bytes: Option<&[u8]>| bytes.map_or(u64::from(NULL_LEN), |b| 2 * b.len() as u64);
    let (key_len, value_len) = (stored_len(key), stored_len(value));
    let (key, value) = (key.unwrap_or_default(), value.unwrap_or_default());
    let timestamp_delta = zigzag_encode64(timestamp_delta);
    let offset_delta = zigzag_encode64(i64::from(offset_delta));
    if timestamp_delta | offset_delta | key_len | value_len >= SHORT_END {
        return None;
    }
    let size = |number: u64| 1 + usize::from(number >= 0x80);
    let numbers = size(timestamp_delta) + size(offset_delta) + size(key_len) + size(value_len);
    let header_count = 2 * headers.len() as u64;
    // With the attributes.
    let mut body_bytes = 1 + numbers + key.len() + value.len() + size(header_count);
    for header in headers.clone() {
        let (key_len, value_len) = (stored_len(Some(header.key)), stored_len(header.value));
        if key_len | value_len | body_bytes as u64 >= SHORT_END {
            return None;
        }
        body_bytes += size(key_len)
            + size(value_len)
            + header.key.len()
            + header.value.map_or(0, <[u8]>::len);
    }
    if body_bytes > BODY_BYTES_MAX {
        return None;
    }
    let front: &mut [u8; FRONT_BYTES] = out.first_chunk_mut()?;
    let mut at = 0;
    put(front, &mut at, 2 * body_bytes as u64)?;
    put(front, &mut at, 0)?;
    put(front, &mut at, timestamp_delta)?;
    put(front, &mut at, offset_delta)?;
    put(front, &mut at, key_len)?;
    put_bytes(out, &mut at, key)?;
    put(out, &mut at, value_len)?;
    put_bytes(out, &mut at, value)?;
    put(out, &mut at, header_count)?;
    for header in headers {
        put(out, &mut at, stored_len(Some(header.key)))?;
        put_bytes(out, &mut at, header.key)?;
        put(out, &mut at, stored_len(header.value))?;
        put_bytes(out, &mut at, header.value.unwrap_or_default())?;
    }
    Some(at)
}

#[inline(always)]
#[allow(clippy::cast_possible_truncation)] // seven bits at a time
fn put(out: &mut [u8], at: &mut usize, number: u64) -> Option<()> {
    if number < 0x80 {
        *out.get_mut(*at)? = number as u8;
        *at += 1;
    } else {
        *out.get_mut(*at + 1)? = (number >> 7) as u8;
        *out.get_mut(*at)? = number as u8 | 0x80;
        *at += 2;
    }
    Some(())
}

#[inline(always)]
fn put_bytes(out: &mut [u8], at: &mut usize, bytes: &[u8]) -> Option<()> {
    let place = out.get_mut(*at..*at + bytes.len())?;
    // For short keys and values, two overlapping moves are cheaper than a call.
    match bytes.len() {
        8..=16 => copy_ends::<8>(place, bytes)?,
        17..=32 => copy_ends::<16>(place, bytes)?,
        33..=64 => copy_ends::<32>(place, bytes)?,
        65..=128 => copy_ends::<64>(place, bytes)?,
        _ => place.copy_from_slice(bytes),
    }
    *at += bytes.len();
    Some(())
}

#[inline(always)]
fn copy_ends<const N: usize>(to: &mut [u8], from: &[u8]) -> Option<()> {
    *to.first_chunk_mut::<N>()? = *from.first_chunk()?;
    *to.last_chunk_mut::<N>()? = *from.last_chunk()?;
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::record::parse_body;
    use super::super::varint::{read_varint, write_varint, write_varlong};
    use super::*;

    /// A record, field by field, and whether it is usual.
    fn record(
        timestamp: i64,
        offset: i32,
        sizes: [i32; 2],
        headers: &[[i32; 2]],
    ) -> (Vec<u8>, bool) {
        let mut body = vec![0];
        write_varlong(&mut body, timestamp);
        write_varint(&mut body, offset);
        for size in sizes {
            write_varint(&mut body, size);
            body.extend(content(size).unwrap_or_default());
        }
        write_varint(&mut body, headers.len() as i32);
        for &size in headers.as_flattened() {
            write_varint(&mut body, size);
            body.extend(content(size).unwrap_or_default());
        }
        let numbers = [timestamp, i64::from(offset), body.len() as i64];
        let mut bytes = Vec::new();
        write_varint(&mut bytes, body.len() as i32);
        bytes.extend(body);
        (bytes, numbers.iter().all(|n| (-8192..8192).contains(n)))
    }

    fn content(size: i32) -> Option<Vec<u8>> {
        (size >= 0).then(|| (0..size).map(|i| (i + size) as u8).collect())
    }

    /// Around each place where a number gets another byte.
    fn sizes() -> impl Strategy<Value = i32> {
        prop_oneof![-1..2, 0..70, 0..9000, 8180..8195]
    }

    /// The sizes of each header's key and value.
    fn header_sizes() -> impl Strategy<Value = Vec<[i32; 2]>> {
        use proptest::collection::vec;
        prop_oneof![3 => vec([0..3, -1..3], 0..3), 1 => vec([0..70, -1..70], 0..70), 1 => vec([0..70, -1..9000], 1)]
    }

    fn deltas() -> impl Strategy<Value = i32> {
        prop_oneof![4 => sizes(), 2 => sizes().prop_map(|n| -n), 1 => any::<i32>()]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(10_000))]

        #[test]
        fn a_usual_record_is_read_as_any(
            timestamp in prop_oneof![9 => deltas().prop_map(i64::from), 1 => any::<i64>()],
            offset in deltas(),
            sizes in [sizes(), sizes()],
            headers in header_sizes(),
            flips in proptest::collection::vec((0usize..12, any::<bool>(), any::<u8>()), 0..3),
            cut in proptest::option::weighted(0.2, 0usize..20),
            start in 0usize..50,
        ) {
            let (mut record, is_usual) = record(timestamp, offset, sizes, &headers);
            // What is read stands at both ends.
            for &(at, is_in_front, value) in &flips {
                let at = at % record.len();
                let at = if is_in_front { at } else { record.len() - 1 - at };
                record[at] = value;
            }
            let mut bytes = [vec![0; start], record, vec![0; 2]].concat();
            bytes.truncate(bytes.len().saturating_sub(cut.unwrap_or(0)));
            if flips.is_empty() && cut.is_none() {
                prop_assert_eq!(read(&bytes, start).is_some(), is_usual);
            }
            if let Some((usual, end)) = read(&bytes, start) {
                let (len, n) = read_varint(&bytes[start..]).unwrap();
                prop_assert_eq!(end, start + n + len as usize);
                prop_assert_eq!(parse_body(&bytes[start + n..end], start + n).unwrap(), usual);
            }
        }

        #[test]
        fn a_usual_record_is_written_as_any(
            timestamp in prop_oneof![9 => deltas().prop_map(i64::from), 1 => any::<i64>()],
            offset in deltas(),
            sizes in [sizes(), sizes()],
            headers in header_sizes(),
            room in -3isize..9,
        ) {
            let (expected, is_usual) = record(timestamp, offset, sizes, &headers);
            let mut out = vec![0xff; expected.len().saturating_add_signed(room)];
            let [key, value] = sizes.map(content);
            let headers: Vec<_> = headers.iter().map(|sizes| sizes.map(content)).collect();
            let headers = headers.iter().map(|[key, value]| Header { key: key.as_ref().unwrap(), value: value.as_deref() });
            let written = write(&mut out, timestamp, offset, key.as_deref(), value.as_deref(), headers);
            prop_assert_eq!(written.is_some(), is_usual && room >= 0 && out.len() >= FRONT_BYTES);
            if let Some(size) = written {
                prop_assert_eq!(&out[..size], expected);
            }
        }
    }

    #[test]
    fn no_place_is_taken_for_null() {
        let (record, _) = record(0, 0, [-1, 0], &[]);
        // Zeros that nobody touches take no memory.
        let mut bytes = vec![0; 1 << 31];
        let far = bytes.len() - 20;
        bytes[far..far + record.len()].copy_from_slice(&record);
        assert!(read(&bytes[..far + 19], far).is_some_and(|(b, _)| b.value != Span::NULL));
        assert_eq!(read(&bytes, far), None);
    }
}
