//! `[lock.file]`.

use super::*;
use crate::backend::file::FileConfig;

fn file(text: &str, origin: &str) -> FileConfig {
    let config = Config::from_toml_str(text, Path::new(origin)).unwrap();
    match config.nodes.as_slice() {
        [NodeConfig::File(node)] => (**node).clone(),
        other => panic!("expected a directory, found {other:?}"),
    }
}

#[test]
fn directory_must_be_absolute() {
    let text = "[lock.file]\ndirectory = '/run/lock/orders'\nprefix = 'a'";
    assert_eq!(file(text, "/etc/app/etc.toml"), FileConfig::new("/run/lock/orders").prefix("a"));

    let error = load("[lock.file]\ndirectory = 'locks'\nprefix = ''").unwrap_err();
    assert_eq!((error.kind(), error.key()), (ConfigErrorKind::InvalidValue, Some("directory")));
}

#[test]
fn directory_is_required() {
    for (text, place) in [
        ("[lock.file]", "[lock.file]"),
        ("[lock.file]\ndirectory = ''", "[lock.file] directory"),
        ("[lock.file]\nprefix = 'a'", "[lock.file]"),
    ] {
        let error = load(text).unwrap_err();
        assert_eq!(error.kind(), ConfigErrorKind::Incomplete, "{text}");
        let message = error.to_string();
        assert!(
            message.contains(place) && message.contains("expected directory = \"/run/lock/NAME\""),
            "{message}"
        );
    }

    let long = load(&format!("[lock.file]\ndirectory = '/a'\nprefix = '{}'", "a".repeat(401))).unwrap_err();
    assert_eq!((long.kind(), long.line()), (ConfigErrorKind::InvalidValue, Some(3)), "{long}");

    let error = load("[lock.file]\ndirectory = 3").unwrap_err();
    assert_eq!(error.kind(), ConfigErrorKind::WrongType);

    let error = load("[lock.file]\ndirectry = 'a'").unwrap_err();
    assert!(error.to_string().contains("did you mean directory?"), "{error}");
}

#[test]
fn directory_url_must_be_absolute() {
    let config = load("[lock.redlock]\nnodes = ['file:///run/a', 'redis://10.0.0.1', 'redis://10.0.0.2']");
    match config {
        Ok(config) => assert!(config.nodes.contains(&NodeConfig::File(Box::new(FileConfig::new("/run/a"))))),
        Err(error) => panic!("{error}"),
    }
    let error = load("[lock.redlock]\nnodes = ['file://run/a']").unwrap_err().to_string();
    assert!(error.contains("expected file:///directory"), "{error}");
}
