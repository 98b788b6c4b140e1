//! Seeds whose nodes shorten the validity of their grants, as behind Sentinel.

#[test]
fn shortened_validities_keep_all_invariants() {
    super::assert_seeds_pass_and_reach(&["Deductions"], "a validity shortened");
}
