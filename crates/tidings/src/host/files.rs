//! Small files of a subsystem, which are read and replaced as a whole.

use std::io;
use std::path::Path;

use super::Host;
use crate::threads;

impl Host {
    /// `None` if there is no such file.
    pub(crate) async fn read_file(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let path = path.to_owned();
        match self {
            Host::Real { .. } => {
                threads::run(move || tidings_files::if_present(std::fs::read(path))).await
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => Ok(machine.read_file(&path)),
        }
    }

    /// After a crash, the file has the old or the new content. Encoding it delays no other task.
    pub(crate) async fn replace_file(
        &self,
        path: &Path,
        content: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> io::Result<()> {
        let path = path.to_owned();
        match self {
            Host::Real { .. } => {
                threads::run(move || tidings_files::replace(&path, &content())).await
            }
            #[cfg(feature = "testing")]
            Host::Virtual(machine) => machine.replace_file(path, content()),
        }
    }
}
