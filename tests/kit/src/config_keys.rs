//! The tables and keys of the configuration. They come from the library's errors, so no test can
//! forget a new one.

/// The headers of all tables, each with its keys. `refusal` gives the error for a configuration.
pub fn by_table(refusal: impl Fn(&str) -> String) -> Vec<(String, Vec<String>)> {
    let listed = |text: &str, start: &str| -> Vec<String> {
        let error = refusal(text);
        let (_, list) = error.split_once(start).unwrap_or_else(|| panic!("{error}"));
        list.split(", ").map(str::to_owned).collect()
    };
    let with_keys = |table: String| {
        let keys = listed(&format!("{table}\nno_such_key_at_all = 1"), "expected one of ");
        (table, keys)
    };
    listed("[lock.no_such_table_at_all]", "expected one of ").into_iter().map(with_keys).collect()
}
