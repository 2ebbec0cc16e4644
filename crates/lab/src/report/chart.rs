//! Charts: axes, series and a legend, as a self-contained SVG.

/// A chart with lines, points or bars.
#[derive(Clone, Debug, Default)]
pub struct Chart {
    /// Letters, digits and dashes; the name of the file.
    pub name: String,
    pub title: String,
    pub x: Axis,
    pub y: Axis,
    pub series: Vec<Series>,
}

#[derive(Clone, Debug, Default)]
pub struct Axis {
    /// The name of the axis with its unit.
    pub label: String,
    /// Powers of ten have equal distances. Values of 0 or less are not drawn.
    pub logarithmic: bool,
    /// Texts for the positions 0, 1, 2 and so on, instead of numbers.
    pub names: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Series {
    pub label: String,
    pub style: Style,
    /// Values that are not finite are not drawn.
    pub points: Vec<(f64, f64)>,
    /// Half the height of each point's error bar, such as the standard error; missing or 0: none.
    pub errors: Vec<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    Line,
    /// For a formula or for expected values. If there are as many measured series, each pair
    /// shares a colour.
    Dashed,
    Points,
    /// Bars, side by side if there are several series. They start at 0 or at the axis.
    Bars,
}

impl Chart {
    /// The name of its file: `NAME.svg` with safe characters.
    pub fn file(&self) -> String {
        let safe = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
        format!("{}.svg", self.name.chars().map(safe).collect::<String>())
    }
}

impl Axis {
    pub fn linear(label: &str) -> Axis {
        Axis { label: label.to_owned(), ..Axis::default() }
    }

    pub fn logarithmic(label: &str) -> Axis {
        Axis { label: label.to_owned(), logarithmic: true, ..Axis::default() }
    }

    /// An axis with texts at 0, 1, 2 and so on.
    pub fn named<T: Into<String>>(label: &str, names: impl IntoIterator<Item = T>) -> Axis {
        let names = names.into_iter().map(Into::into).collect();
        Axis { label: label.to_owned(), names, ..Axis::default() }
    }
}

impl Series {
    pub fn new(label: impl Into<String>, style: Style, points: Vec<(f64, f64)>) -> Series {
        Series { label: label.into(), style, points, errors: Vec::new() }
    }

    /// Adds error bars, in the order of the points.
    pub fn with_errors(self, errors: Vec<f64>) -> Series {
        Series { errors, ..self }
    }
}
