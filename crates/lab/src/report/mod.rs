//! Shows results: charts as SVG, and reports as a single HTML file.

pub mod chart;
pub mod experiment;
pub mod html;
mod markup;
pub mod number;
pub mod run;
mod scale;
mod story;
pub mod summary;
mod svg;
pub mod sweep;
pub mod table;
mod timeline;
