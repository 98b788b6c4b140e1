//! Names the option that a client of this library needs if it refuses the run's `maxExpiration`.

use std::time::Duration;

use redlock::config::parse_duration;

use crate::chaos::Options;
use crate::text::option_value;

/// Parts of the errors about a TTL, as `Display` and `Debug` print them.
const TTL_ERRORS: [&str; 3] = ["above maxExpiration", "but maxExpiration is", "{ ttl: "];
/// Parts of the errors that a longer TTL would not resolve.
const LIMIT_ERRORS: [&str; 3] = ["exceeds maxExpiration", "clients use maxExpiration", "MaxTtl { theirs: "];

pub(super) fn for_output(output: &str, options: &Options) -> Option<String> {
    // Existing servers keep their stored value, whatever the options say.
    if options.uses_existing_servers() {
        return None;
    }

    // The library's own advice follows in another clause or sentence, and does not apply to a run.
    let mut clauses = output.split(['\n', ';']).flat_map(|part| part.split(". "));
    clauses.find_map(|clause| for_clause(clause.trim(), options))
}

fn for_clause(clause: &str, options: &Options) -> Option<String> {
    let is_ttl_error = clause.contains("max") && TTL_ERRORS.iter().any(|part| clause.contains(part));
    if !is_ttl_error && !LIMIT_ERRORS.iter().any(|part| clause.contains(part)) {
        return None;
    }

    let needed = longest_duration(clause)?;
    if needed <= options.longest_ttl() {
        return None;
    }

    // --ttl also sizes the faults, and is the default of --max-ttl.
    let is_ttl_enough = is_ttl_error && !options.has_fixed_ttl() && options.max_ttl.is_none();
    let flag = if is_ttl_enough { "--ttl" } else { "--max-ttl" };

    Some(format!(
        "the program needs longer locks than the run's {}; add {flag} {} before `--`\nClient 0 printed: {clause}",
        option_value(options.longest_ttl()),
        option_value(needed)
    ))
}

fn longest_duration(text: &str) -> Option<Duration> {
    let words = text.split([' ', ',', '(', ')']).filter(|word| word.ends_with('s'));
    words.filter_map(|word| parse_duration(word).ok()).max()
}

#[cfg(test)]
mod tests {
    use redlock::{BuildError, Locks};

    use super::*;
    use crate::chaos::options::tests::parse;

    #[test]
    fn each_form_of_the_error_names_the_flag() {
        let ttl = Duration::from_secs(10);
        let max = Duration::from_secs(2);
        let build = BuildError::TtlAboveMax { ttl, max };
        let locks = Locks::builder().memory().ttl(max).max_ttl(max).build_blocking().unwrap();
        let acquire = locks.lock("a").ttl(ttl).acquire().unwrap_err();

        for output in [build.to_string(), format!("{build:?}"), acquire.to_string(), format!("{acquire:?}")] {
            assert!(for_output(&output, &parse(&[])).unwrap().contains("add --ttl 10s"));
            assert!(for_output(&output, &parse(&["--ttl=2"])).unwrap().contains("add --max-ttl 10s"));
            assert_eq!(for_output(&output, &parse(&["--ttl=10"])), None);
        }
    }
}
