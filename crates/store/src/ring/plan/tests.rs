//! Tests of planned layouts. With `--nocapture`, the first prints the worst figures.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tidings_sweep::sized;

use super::*;

fn member(number: usize, zone: usize, weight: u64) -> Member {
    let (name, zone) = (format!("n{number:03}").into(), format!("z{zone}").into());
    Member { id: StoreId(number as u64), name, zone, weight }
}

/// Members of equal weight, which take the zones in turn.
fn cluster(size: usize, zones: usize) -> Vec<Member> {
    (0..size).map(|number| member(number, number % zones, 1)).collect()
}

fn first_of(layout: &Layout, partition: Partition) -> &Member {
    layout.owners(partition).next().unwrap()
}

fn loads(layout: &Layout) -> Vec<usize> {
    layout.shares().iter().map(|share| share.partitions).collect()
}

/// The largest part of a member's partitions that another one shares, relative to an even mix.
fn worst_pair(layout: &Layout, zones: usize) -> f64 {
    let size = layout.members().len();
    let (held, _) = holdings(Some(layout), layout.members());
    let partners = if zones == 3 { size - size / 3 } else { size - 1 };
    let of_member = |member: usize| {
        let own: Vec<_> = held.iter().filter(|&it| it >> member & 1 == 1).collect();
        let others: Vec<_> = own.iter().map(|&it| it & !(1 << member)).collect();
        let most = counts(&others, size).into_iter().max().unwrap();
        most as f64 / (2 * own.len()).div_ceil(partners) as f64
    };
    (0..size).map(of_member).fold(0.0, f64::max)
}

#[test]
fn a_cluster_that_grows_to_fifty_stays_even_and_mixed_and_moves_little() {
    for zones in [1, 2, 3, 5] {
        let mut layout = plan(None, cluster(3, zones), 3).unwrap();
        let [mut load, mut moved, mut leads, mut new_leads, mut pair] = [0.0_f64; 5];
        for size in 4..=sized(10, 50, 50) {
            let next = plan(Some(&layout), cluster(size, zones), 3).unwrap();
            let even = (3 * PARTITIONS) as f64 / size as f64;
            moved = moved.max(next.copies_moved_from(&layout) as f64 / even);
            let changed =
                Partition::all().filter(|&it| first_of(&layout, it) != first_of(&next, it));
            new_leads = new_leads.max(changed.count() as f64 / (even / 3.0));
            if size % zones == 0 {
                assert!(!next.zones_force_uneven_load());
                for share in next.shares() {
                    load = load.max((share.partitions as f64 / even - 1.0).abs());
                    leads = leads.max((share.first as f64 / (even / 3.0) - 1.0).abs());
                }
                pair = pair.max(worst_pair(&next, zones));
            }
            layout = next;
        }
        let figures = format!(
            "{zones} zones: load off by {load:.3}, first owners by {leads:.3}; a join moves \
             {moved:.3} shares and {new_leads:.2} of first owners; closest pair {pair:.2}"
        );
        println!("{figures}");
        assert!(load <= 0.05 && leads <= 0.05 && (moved <= 1.2 || zones > 3), "{figures}");
        assert!(new_leads <= 2.0 && pair <= 2.5, "{figures}");
    }
}

#[test]
fn only_the_copies_of_a_member_that_leaves_move() {
    for (size, zones) in [(4, 1), (10, 1), (50, 1), (6, 3), (12, 3), (48, 3)] {
        let before = plan(None, cluster(size, zones), 3).unwrap();
        let after = plan(Some(&before), cluster(size - 1, zones), 3).unwrap();
        assert_eq!(after.copies_moved_from(&before), loads(&before)[size - 1], "{size}");
    }
}

#[test]
fn copies_follow_weights_until_a_member_has_every_partition() {
    let weighted = |weights: &[u64], copies| {
        let members = weights.iter().enumerate().map(|(at, &weight)| member(at, 0, weight));
        plan(None, members.collect(), copies).unwrap()
    };
    assert_eq!(loads(&weighted(&[1, 1, 2, 4], 2)), [256, 256, 512, 1024]);
    let lopsided = weighted(&[1, 1, u64::MAX], 2);
    assert_eq!(loads(&lopsided), [512, 512, 1024]);
    assert!(!lopsided.zones_force_uneven_load());
}

#[test]
fn uneven_zones_force_an_uneven_load() {
    let layout = plan(None, cluster(4, 3), 3).unwrap();
    assert_eq!(loads(&layout), [512, 1024, 1024, 512]);
    assert!(layout.shares().iter().all(|share| share.fair == 768));
    assert!(layout.zones_force_uneven_load());
}

#[test]
fn a_change_of_copies_moves_only_those_that_it_adds() {
    let two = plan(None, cluster(2, 1), 3).unwrap();
    assert_eq!((two.copies(), two.copies_wanted()), (2, 3));
    let three = plan(None, cluster(10, 1), 3).unwrap();
    let five = plan(Some(&three), cluster(10, 1), 5).unwrap();
    assert_eq!(five.copies_moved_from(&three), 2 * PARTITIONS);
    assert_eq!(plan(Some(&five), cluster(10, 1), 2).unwrap().copies_moved_from(&five), 0);
}

#[test]
fn the_largest_layout_is_even() {
    let half = plan(None, cluster(MEMBERS_MAX / 2, 4), COPIES_MAX).unwrap();
    let whole = plan(Some(&half), cluster(MEMBERS_MAX, 4), COPIES_MAX).unwrap();
    assert!(whole.shares().iter().all(|it| (it.partitions, it.first) == (56, 8)));
    assert_eq!(whole.copies_moved_from(&half), COPIES_MAX * PARTITIONS / 2);
}

#[test]
fn bad_input_is_refused_with_the_reason() {
    let refusal = |members, copies| plan(None, members, copies).unwrap_err();
    assert_eq!(refusal(vec![], 3), PlanError::NoMembers);
    assert_eq!(refusal(cluster(129, 1), 3), PlanError::TooManyMembers(129));
    assert_eq!(refusal(cluster(3, 1), 0), PlanError::Copies(0));
    assert_eq!(refusal(cluster(3, 1), 8), PlanError::Copies(8));
    assert_eq!(refusal(vec![member(1, 0, 0)], 3), PlanError::NoWeight("n001".into()));
    let twin =
        |id, number| vec![member(1, 0, 1), Member { id: StoreId(id), ..member(number, 0, 1) }];
    assert_eq!(refusal(twin(2, 1), 3), PlanError::SameName("n001".into()));
    assert_eq!(refusal(twin(1, 2), 3), PlanError::SameId("n001".into(), "n002".into()));
}

fn any_members() -> impl Strategy<Value = Vec<Member>> {
    let weight = prop_oneof![4 => Just(10_u64), 4 => 1..40_u64, 1 => 1..u64::MAX];
    (1..7_usize).prop_flat_map(move |zones| {
        let all = prop::collection::btree_map(0..24_usize, (0..zones, weight.clone()), 1..20);
        all.prop_map(|all| all.into_iter().map(|(at, it)| member(at, it.0, it.1)).collect())
    })
}

/// No copy could go to a zone that has two fewer.
fn is_spread(layout: &Layout, partition: Partition) -> bool {
    let in_zone = |of: &Member| layout.owners(partition).filter(|it| it.zone == of.zone).count();
    let most = layout.owners(partition).map(in_zone).max().unwrap();
    layout.members().iter().all(|it| layout.owns(it.id, partition) || in_zone(it) + 1 >= most)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: sized(2, 24, 2000),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 50,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_change_spreads_over_zones_meets_the_quotas_and_is_final(
        (old, new) in (any_members(), any_members()),
        (old_copies, copies) in (1..=COPIES_MAX, 1..=COPIES_MAX),
    ) {
        let before = plan(None, old, old_copies).unwrap();
        let layout = plan(Some(&before), new.clone(), copies).unwrap();
        prop_assert!(Partition::all().all(|it| is_spread(&layout, it)));
        prop_assert_eq!(loads(&layout), Zones::new(&new, layout.copies()).quotas(&loads(&layout)));
        for Share { partitions, first, .. } in layout.shares() {
            prop_assert!(first.abs_diff(partitions / layout.copies()) <= 2 + first / 50);
        }
        let reversed = new.iter().rev().cloned().collect();
        prop_assert!(plan(Some(&before), reversed, copies).unwrap() == layout);
        prop_assert!(plan(Some(&layout), new, copies).unwrap() == layout);
    }

    #[test]
    fn a_replacement_takes_exactly_the_place_of_its_namesake(
        mut members in any_members(),
        (which, copies) in (any::<prop::sample::Index>(), 1..=COPIES_MAX),
    ) {
        let before = plan(None, members.clone(), copies).unwrap();
        which.get_mut(&mut members).id = StoreId(1000);
        let after = plan(Some(&before), members, copies).unwrap();
        for partition in Partition::all() {
            let [old, new] = [&before, &after].map(|it| it.owners(partition).map(|it| &it.name));
            prop_assert!(old.eq(new));
        }
    }

    #[test]
    fn a_join_to_equal_zones_moves_at_most_a_fifth_more_than_its_share(
        (zones, size, weight) in (1..=3_usize, 3..=49_usize, 1..1000_u64),
    ) {
        let members = |size| (0..size).map(|at| member(at, at % zones, weight)).collect();
        let before = plan(None, members(size), 3).unwrap();
        let after = plan(Some(&before), members(size + 1), 3).unwrap();
        let even = (3 * PARTITIONS) as f64 / (size + 1) as f64;
        prop_assert!(after.copies_moved_from(&before) as f64 <= 1.2 * even);
        if (size + 1) % zones == 0 {
            prop_assert!(loads(&after).iter().all(|&it| (it as f64 / even - 1.0).abs() <= 0.05));
            prop_assert!(worst_pair(&after, zones) <= 2.5);
        }
    }
}
