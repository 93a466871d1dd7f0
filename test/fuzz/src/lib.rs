//! Seeds and input formats for all fuzz targets.
//!
//! Without seeds a fuzzer spends hours on finding a version byte. Each target creates its seeds
//! with the real encoders when it starts, so no binary files are stored, and seeds change with
//! their formats.

use std::path::PathBuf;

/// The environment variable for the folder of seeds. `cargo xtask fuzz` uses the same folder as the
/// corpus.
pub const SEEDS_VARIABLE: &str = "SYNOD_FUZZ_SEEDS";

/// Writes `seeds` to files in the folder of [`SEEDS_VARIABLE`], if it is set.
///
/// # Panics
/// If a file cannot be written: without seeds the run would look successful and cover little.
pub fn plant<Seed: AsRef<[u8]>>(seeds: impl IntoIterator<Item = Seed>) {
    let Some(folder) = std::env::var_os(SEEDS_VARIABLE).map(PathBuf::from) else { return };
    for (number, seed) in seeds.into_iter().enumerate() {
        let path = folder.join(format!("seed-{number:02}"));
        std::fs::write(&path, seed)
            .unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    }
}

/// Splits an input into pieces, each preceded by its length in two bytes. The last one may be
/// shorter than its length.
pub fn pieces(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = input.split_first_chunk()?;
        let (piece, rest) = rest.split_at(usize::from(u16::from_le_bytes(*length)).min(rest.len()));
        input = rest;
        Some(piece)
    })
}

/// Joins pieces to an input for [`pieces`].
///
/// # Panics
/// If a piece is longer than 65,535 bytes.
pub fn join<Piece: AsRef<[u8]>>(pieces: impl IntoIterator<Item = Piece>) -> Vec<u8> {
    let mut row = Vec::new();
    for piece in pieces {
        let piece = piece.as_ref();
        let length = u16::try_from(piece.len()).expect("a seed is small");
        row.extend_from_slice(&length.to_le_bytes());
        row.extend_from_slice(piece);
    }
    row
}
