//! Generated parts of the manual.

use redlock_testkit::marked::Marks;

#[test]
fn replace_changes_only_the_marked_part() {
    let marks = Marks::new("figures", "count --write");
    let around = |part: &str| {
        format!(
            "before\n<!-- figures: made by `count --write` -->\n{part}\n<!-- end of figures -->\nbehind\n"
        )
    };
    assert_eq!(marks.replace(&around("old\nold"), "new\n").unwrap(), around("new"));
    assert_eq!(marks.part(&around("old")).unwrap().trim(), "old");
}
