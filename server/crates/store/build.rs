//! Lists the migrations for `src/migrations.rs` to embed. `sqlx::migrate!` would compile SQLite and Tokio a second
//! time.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = Path::new(&env::var("CARGO_MANIFEST_DIR")?).join("../../../migrations");
    println!("cargo::rerun-if-changed={}", directory.display());
    let mut paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    let mut list = String::new();
    for path in paths {
        let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".sql")) else { continue };
        let (version, description) = name.split_once('_').ok_or("expected a name of the form VERSION_NAME.sql")?;
        let (version, description) = (version.parse::<i64>()?, description.replace('_', " "));
        writeln!(list, "({version}, {description:?}, include_str!({path:?})),")?;
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("migrations.rs"), format!("[{list}]"))?)
}
