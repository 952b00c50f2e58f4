//! Seeded operations must give the same results as the standard library.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::{OrderBy, SortedMap, SortedSet};

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % bound
    }

    fn bound(&mut self, key: u64) -> Bound<u64> {
        [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][self.below(3) as usize]
    }
}

fn compare_reads(
    map: &SortedMap<u64, u64>,
    model: &BTreeMap<u64, u64>,
    key: u64,
    random: &mut Random,
) {
    assert_eq!(format!("{map:?}"), format!("{model:?}"));
    assert!(map.clone().into_iter().eq(model.clone()));
    assert_eq!(*map, model.clone().into_iter().rev().collect());
    let last = key + 1 + random.below(200);
    let range = (random.bound(key), random.bound(last));
    let (mut found, mut expected) = (map.range(range), model.range(range));
    for _ in 0..=model.len() {
        if random.below(2) == 0 {
            assert_eq!(found.next(), expected.next());
        } else {
            assert_eq!(found.next_back(), expected.next_back());
        }
    }
}

#[test]
fn a_map_agrees_with_the_standard_one_while_it_grows_and_shrinks() {
    let mut longest = 0;
    for seed in 0..24 {
        println!("seed {seed}");
        let mut random = Random(seed);
        let keys = [3, 250, 2000][seed as usize % 3];
        let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
        for step in 0..4000 {
            let key = random.below(keys);
            let is_growing = step % 2000 < 1200;
            match random.below(500) {
                0 => assert!(map.split_off(&key).iter().eq(&model.split_off(&key))),
                1 | 2 => {
                    let kept_tenths = random.below(11);
                    let keep = |key: &u64, value: &mut u64| {
                        *value += 1;
                        key % 10 < kept_tenths
                    };
                    map.retain(keep);
                    model.retain(keep);
                }
                3 => {
                    let is_wanted = |key: &u64, _: &mut u64| key % 7 < 6;
                    let expected = model.extract_if(key..key + 150, is_wanted);
                    assert!(map.extract_if(key..key + 150, is_wanted).eq(expected));
                }
                4 => assert!(map.iter_mut().eq(&mut model)),
                5..15 => compare_reads(&map, &model, key, &mut random),
                15..250 if is_growing => assert_eq!(map.insert(key, step), model.insert(key, step)),
                250..450 if is_growing => {
                    *map.entry(key)
                        .and_modify(|value| *value /= 2)
                        .or_insert(step) += 1;
                    *model
                        .entry(key)
                        .and_modify(|value| *value /= 2)
                        .or_insert(step) += 1;
                }
                15..150 => assert_eq!(map.pop_first(), model.pop_first()),
                _ => assert_eq!(map.remove(&key), model.remove(&key)),
            }
            assert_eq!(map.len(), model.len());
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.first_key_value(), model.first_key_value());
            assert_eq!(map.last_key_value(), model.last_key_value());
            longest = longest.max(map.len());
        }
        map.clear();
        assert_eq!(map.entry(1).or_try_insert_with(|| Err(())), Err(()));
        compare_reads(&map, &BTreeMap::new(), 0, &mut random);
    }
    assert!(longest > 400, "the maps had few chunks: {longest} entries");
}

#[test]
fn a_set_agrees_with_the_standard_one() {
    let mut random = Random(1);
    let (mut set, mut model) = (SortedSet::new(), BTreeSet::new());
    for _ in 0..1000 {
        let (added, removed) = (random.below(400), random.below(400));
        assert_eq!(set.insert(added), model.insert(added));
        assert_eq!(set.remove(&removed), model.remove(&removed));
        assert_eq!((set.first(), set.last()), (model.first(), model.last()));
        assert!(set.range(added..).eq(model.range(added..)));
    }
    let (other, other_model) = ((100..300).collect(), (100..300).collect());
    assert!(set.difference(&other).eq(model.difference(&other_model)));
    assert!(set.into_iter().eq(model));
}

#[test]
fn the_shared_sort_is_stable() {
    let mut random = Random(1);
    for length in 0..200 {
        let mut items: Vec<_> = (0..length).map(|index| (random.below(20), index)).collect();
        let mut expected = items.clone();
        items.order_by_key(|(key, _)| *key);
        expected.sort_by_key(|(key, _)| *key);
        assert_eq!(items, expected);
    }
}
