//! The image of the containers: that of `docker-compose.yml`, or one of this machine's own server.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use futures::StreamExt as _;
use redlock::testing::servers::redis_program;
use testcontainers::bollard::query_parameters::{CreateImageOptionsBuilder, InspectImageOptions};
use testcontainers::bollard::{Docker, body_full};

use super::container::error_chain;

/// The image of `docker-compose.yml`.
const COMPOSE_NAME: &str = "redis";
const COMPOSE_TAG: &str = "7-alpine";
/// The name of the image that is built here; its tag is the server's version.
const LOCAL_NAME: &str = "redlock-redis";
/// How long to wait for a registry.
const PULL_TIMEOUT: Duration = Duration::from_secs(120);

/// `NAME:TAG`
#[derive(Debug, Clone)]
pub(super) struct ImageName {
    pub(super) name: String,
    pub(super) tag: String,
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.tag)
    }
}

/// Prefers an existing image. Otherwise pulls one, or builds one if the pull fails.
pub(super) async fn find_or_build(docker: Docker) -> Result<ImageName, String> {
    let compose = ImageName { name: COMPOSE_NAME.to_owned(), tag: COMPOSE_TAG.to_owned() };
    if exists(&docker, &compose).await {
        return Ok(compose);
    }

    let installed = Program::find();
    if let Ok(program) = &installed
        && exists(&docker, &program.image()).await
    {
        return Ok(program.image());
    }

    let Err(pull_error) = pull(&docker, &compose).await else { return Ok(compose) };
    match installed {
        Ok(program) => program.import(&docker).await,
        Err(error) => {
            Err(format!("{compose} cannot be pulled ({pull_error}), and none can be built: {error}"))
        }
    }
}

async fn exists(docker: &Docker, image: &ImageName) -> bool {
    docker.inspect_image(&image.to_string(), None::<InspectImageOptions>).await.is_ok()
}

async fn pull(docker: &Docker, image: &ImageName) -> Result<(), String> {
    let options = CreateImageOptionsBuilder::default().from_image(&image.name).tag(&image.tag).build();
    let mut steps = docker.create_image(Some(options), None, None);
    let download = async {
        while let Some(step) = steps.next().await {
            step.map_err(|error| error_chain(&error))?;
        }
        Ok(())
    };

    match tokio::time::timeout(PULL_TIMEOUT, download).await {
        Ok(result) => result,
        Err(_) => Err(format!("not within {PULL_TIMEOUT:?}")),
    }
}

/// The Redis server that is installed on this machine.
struct Program {
    path: PathBuf,
    version: String,
}

impl Program {
    fn find() -> Result<Self, String> {
        let path = redis_program().map_err(|error| error.to_string())?;
        let about = text(Command::new(&path).arg("--version"))?;

        let version = about.split_ascii_whitespace().find_map(|word| word.strip_prefix("v="));
        let version = version.ok_or_else(|| format!("{} does not tell its version", path.display()))?;
        Ok(Self { version: version.to_owned(), path })
    }

    fn image(&self) -> ImageName {
        ImageName { name: LOCAL_NAME.to_owned(), tag: self.version.clone() }
    }

    /// Imports an image with the server, its shared libraries and an empty data directory.
    async fn import(&self, docker: &Docker) -> Result<ImageName, String> {
        let image = self.image();
        self.import_as(docker, &image).await.map_err(|error| format!("cannot build {image}: {error}"))?;
        Ok(image)
    }

    async fn import_as(&self, docker: &Docker, image: &ImageName) -> Result<(), String> {
        let files = self.files()?;
        let options =
            CreateImageOptionsBuilder::default().from_src("-").repo(&image.name).tag(&image.tag).build();

        let mut steps = docker.create_image(Some(options), Some(body_full(files.into())), None);
        while let Some(step) = steps.next().await {
            step.map_err(|error| error_chain(&error))?;
        }
        Ok(())
    }

    /// The image's files, as tar(1) packs them.
    fn files(&self) -> Result<Vec<u8>, String> {
        let root = tempfile::tempdir().map_err(|error| format!("no temporary directory: {error}"))?;
        copy(&self.path, root.path(), Path::new("/usr/bin/redis-server"))?;

        let linked = text(Command::new("ldd").arg(&self.path))?;
        for library in libraries(&linked) {
            copy(Path::new(&library), root.path(), Path::new(&library))?;
        }

        fs::create_dir(root.path().join("data")).map_err(|error| error.to_string())?;

        let entries = fs::read_dir(root.path()).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let names = entries.map_err(|error| error.to_string())?.into_iter().map(|entry| entry.file_name());
        output(Command::new("tar").arg("-cf").arg("-").arg("-C").arg(root.path()).args(names))
    }
}

/// Copies a file to its path in the image, and follows symbolic links.
fn copy(file: &Path, root: &Path, target: &Path) -> Result<(), String> {
    let target = root.join(target.strip_prefix("/").unwrap_or(target));
    copy_with_folders(file, &target).map_err(|error| format!("cannot copy {}: {error}", file.display()))
}

fn copy_with_folders(file: &Path, target: &Path) -> io::Result<()> {
    if let Some(folder) = target.parent() {
        fs::create_dir_all(folder)?;
    }

    fs::copy(file, target).map(drop)
}

/// Parses the paths in the output of ldd(1): `NAME => PATH (ADDRESS)`, or `PATH (ADDRESS)` for the
/// loader.
fn libraries(text: &str) -> Vec<String> {
    let words =
        text.lines().filter_map(|line| line.split_ascii_whitespace().find(|word| word.starts_with('/')));
    words.map(str::to_owned).collect()
}

fn text(command: &mut Command) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&output(command)?).into_owned())
}

fn output(command: &mut Command) -> Result<Vec<u8>, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("cannot run {name}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }

    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_is_that_of_the_compose_file() {
        let compose = include_str!("../../../../../docker-compose.yml");
        assert!(compose.contains(&format!("image: {COMPOSE_NAME}:{COMPOSE_TAG}\n")));
    }

    #[test]
    fn ldd_output_gives_libraries_and_loader() {
        let text = "\tlinux-vdso.so.1 (0x00007ffd)\n\
                    \tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f)\n\
                    \t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n";
        assert_eq!(libraries(text), ["/lib/x86_64-linux-gnu/libm.so.6", "/lib64/ld-linux-x86-64.so.2"]);
    }
}
