//! Parses a `docker run` command line, and adds the options that connect its container to a run.

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

/// The options of `docker` and `docker run` that take no value.
const LONG_FLAGS: [&str; 19] = [
    "debug",
    "detach",
    "disable-content-trust",
    "help",
    "init",
    "interactive",
    "no-healthcheck",
    "oom-kill-disable",
    "privileged",
    "publish-all",
    "quiet",
    "read-only",
    "rm",
    "sig-proxy",
    "tls",
    "tlsverify",
    "tty",
    "use-api-socket",
    "version",
];
const SHORT_FLAGS: [char; 6] = ['D', 'P', 'd', 'i', 'q', 't'];

/// `docker network inspect` can lack the gateway until the engine has been restarted once.
const GATEWAY_COMMAND: &str = "ip -4 -brief address show docker0 | awk -F '[ /]+' '{print $3}'";

#[derive(Debug, Clone)]
pub(crate) struct DockerRun {
    words: Vec<OsString>,
    /// The index of the subcommand, which follows the global options.
    subcommand: usize,
    /// The index of the image, which follows the options of `run`.
    image: usize,
    /// The name and the value of each option of `run`. A flag has an empty value.
    options: Vec<(String, String)>,
}

impl DockerRun {
    /// Returns `None` for a program other than `docker`.
    pub(crate) fn parse(words: &[OsString]) -> Result<Option<Self>, String> {
        let program = words.first().and_then(|program| Path::new(program).file_name());
        if program.is_none_or(|name| name != "docker") {
            return Ok(None);
        }

        let texts: Vec<_> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let (subcommand, _) = parse_options(&texts, 1);
        let run = subcommand + usize::from(texts.get(subcommand).is_some_and(|word| word == "container"));
        if texts.get(run).is_none_or(|word| word != "run") {
            return Err("faults reach a container only if the program is `docker run [OPTIONS] IMAGE`; \
                        start other containers, such as a database, before the run"
                .to_owned());
        }

        let (image, options) = parse_options(&texts, run + 1);
        if image >= words.len() {
            return Err("`docker run` names no image".to_owned());
        }

        Ok(Some(Self { words: words.to_vec(), subcommand, image, options }))
    }

    /// Refuses options with which the copies cannot start, or cannot reach the tool at `listen`.
    pub(crate) fn validate(&self, listen: Ipv4Addr) -> Result<(), String> {
        for (name, value) in &self.options {
            let reason = match name.as_str() {
                "-d" | "--detach" if value != "false" => "the tool waits for each container to exit",
                "--name" | "--cidfile" => "each copy is a new container, which the tool names",
                "--restart" if value != "no" => "the tool restarts a copy that exits",
                _ => continue,
            };
            return Err(format!("remove {name} from `docker run`: {reason}"));
        }

        match self.network() {
            Some(network) if network != "host" && listen.is_loopback() => Err(format!(
                "a container in the network {network:?} cannot reach the proxies on {listen}; remove --network \
                 from `docker run`, or pass that network's gateway as --listen.\nFor the default network, \
                 this prints it: {GATEWAY_COMMAND}"
            )),
            _ => Ok(()),
        }
    }

    /// Says what to check if the container does not connect to the tool at `listen`.
    pub(crate) fn connection_advice(listen: Ipv4Addr) -> String {
        if listen.is_loopback() {
            format!(
                "The container must connect to the addresses in its environment, which are on {listen}. That needs \
                 a Docker engine that shares this machine's network; rootless engines and Docker Desktop do not."
            )
        } else {
            format!(
                "The container must reach the proxies on {listen}. Check its --network and this machine's firewall, \
                 or remove --listen and --network to share this machine's network."
            )
        }
    }

    pub(super) fn docker(&self) -> &[OsString] {
        &self.words[..self.subcommand]
    }

    /// The command line of one copy. The added options come last, so they override the user's.
    ///
    /// Docker takes the values of `variables` from its own environment, and unsets those that it
    /// lacks.
    pub(in crate::program) fn command<'a>(
        &self,
        name: &str,
        listen: Ipv4Addr,
        variables: impl Iterator<Item = &'a str>,
        mounts: &[PathBuf],
    ) -> Vec<OsString> {
        let mut added = vec![OsString::from(format!("--name={name}"))];
        if listen.is_loopback() && self.network().is_none() {
            added.push("--network=host".into());
        }
        added.extend(variables.map(|variable| format!("--env={variable}").into()));
        added.extend(mounts.iter().map(|path| format!("--volume={0}:{0}", path.display()).into()));

        [&self.words[..self.image], &added, &self.words[self.image..]].concat()
    }

    fn network(&self) -> Option<&str> {
        let option = self.options.iter().rfind(|(name, _)| name == "--network" || name == "--net");
        option.map(|(_, value)| value.as_str())
    }
}

/// Returns the index of the first word from `start` on that belongs to no option, and the options
/// before it.
fn parse_options(words: &[String], start: usize) -> (usize, Vec<(String, String)>) {
    let mut next = start;
    let mut options = Vec::new();

    while let Some(word) = words.get(next).filter(|word| word.starts_with('-')) {
        next += 1;
        let (name, value) = match word.strip_prefix("--") {
            Some(long) if LONG_FLAGS.contains(&long) => (word.clone(), Some("")),
            Some(_) => {
                word.split_once('=').map_or((word.clone(), None), |(name, value)| (name.into(), Some(value)))
            }
            None => {
                // A word such as `-itp80` has flags, and then at most one option with a value.
                let rest = word[1..].trim_start_matches(SHORT_FLAGS);
                let flags = word[1..word.len() - rest.len()].chars();
                options.extend(flags.map(|flag| (format!("-{flag}"), String::new())));

                let mut rest = rest.chars();
                let Some(letter) = rest.next() else { continue };
                (format!("-{letter}"), Some(rest.as_str()).filter(|value| !value.is_empty()))
            }
        };

        if let Some(value) = value {
            options.push((name, value.to_owned()));
        } else {
            options.push((name, words.get(next).cloned().unwrap_or_default()));
            next += 1;
        }
    }

    (next, options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> String {
        let words: Vec<_> = line.split(' ').map(OsString::from).collect();
        let run = DockerRun::parse(&words).unwrap().unwrap();
        run.validate(Ipv4Addr::LOCALHOST).unwrap();
        let words = run.command("n", Ipv4Addr::LOCALHOST, ["A"].into_iter(), &[]);
        words.join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn options_are_added_before_the_image() {
        for options in ["run", "-H unix:///s container run --rm -ie X=1 -eY -m=1g --user 7 --init --cpus=1"] {
            assert_eq!(
                command(&format!("docker {options} image -d --name x")),
                format!("docker {options} --name=n --network=host --env=A image -d --name x")
            );
        }
        assert_eq!(command("/bin/docker run --net host i"), "/bin/docker run --net host --name=n --env=A i");
    }
}
