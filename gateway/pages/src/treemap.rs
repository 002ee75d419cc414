//! A treemap of storage use: a rectangle for each part, as large as its share.

use maud::{Markup, html};

use crate::format;

/// The size of the picture, in its own units.
const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 320.0;

/// The letters that fit into a unit of width, and the least height for a line of text.
const LETTERS_PER_UNIT: f64 = 0.14;
/// The space before and after a text.
const MARGIN: f64 = 7.0;
const LINE: f64 = 16.0;

/// A part of the picture.
pub(crate) struct TreemapTile {
    pub(crate) name: String,
    pub(crate) size: u64,
    /// The page about it.
    pub(crate) link: Option<String>,
}

#[derive(Debug, Clone, Copy)]
struct TreemapRectangle {
    x: f64,
    y: f64,
    width: f64,
    height: f64,
}

/// Draws the shares, which must be sorted by size, the largest first.
pub(crate) fn treemap(shares: &[TreemapTile]) -> Markup {
    let sizes: Vec<f64> = shares.iter().map(|share| share.size as f64).collect();
    let areas = arranged(&sizes, TreemapRectangle { x: 0.0, y: 0.0, width: WIDTH, height: HEIGHT });
    html! {
        // The list below has the same links for the keyboard.
        svg.treemap viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } aria-hidden="true" {
            @for (number, (share, area)) in shares.iter().zip(areas).enumerate() {
                @match &share.link {
                    Some(link) => a href=(link) tabindex="-1" { (part(share, area, number)) },
                    None => (part(share, area, number)),
                }
            }
        }
    }
}

fn part(
    share: &TreemapTile,
    TreemapRectangle { x, y, width, height }: TreemapRectangle,
    number: usize,
) -> Markup {
    let letters = ((width - 2.0 * MARGIN).max(0.0) * LETTERS_PER_UNIT) as usize;
    let size = format::size(share.size);
    let name = cut(&share.name, letters);
    html! {
        rect class={ "tone" (number % 6) } x=(rounded(x)) y=(rounded(y)) width=(rounded((width - 2.0).max(0.5))) height=(rounded((height - 2.0).max(0.5))) rx="3" {}
        title { (share.name) ", " (size) }
        @if letters > 3 && height > LINE + 6.0 {
            text x=(rounded(x + MARGIN)) y=(rounded(y + LINE)) { (name) }
            @if height > 2.0 * LINE + 8.0 && letters >= size.len() {
                text.quiet x=(rounded(x + MARGIN)) y=(rounded(y + 2.0 * LINE)) { (size) }
            }
        }
    }
}

/// A name that has no more than so many letters. It says if it was cut.
fn cut(name: &str, letters: usize) -> String {
    match name.chars().count() <= letters {
        true => name.to_owned(),
        false => name.chars().take(letters.saturating_sub(1)).chain(['…']).collect(),
    }
}

fn rounded(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// Fills an area with rectangles of these sizes, each as close to a square as it can be (Bruls,
/// Huizing, van Wijk 2000).
fn arranged(sizes: &[f64], mut left: TreemapRectangle) -> Vec<TreemapRectangle> {
    let total: f64 = sizes.iter().sum();
    let scale = if total > 0.0 { left.width * left.height / total } else { 0.0 };
    let sizes: Vec<f64> = sizes.iter().map(|size| size * scale).collect();
    let (mut areas, mut rest) = (Vec::with_capacity(sizes.len()), &sizes[..]);
    while !rest.is_empty() {
        let side = left.width.min(left.height);
        let mut count = 1;
        while count < rest.len() && worst(&rest[..=count], side) <= worst(&rest[..count], side) {
            count += 1;
        }
        let (row, further) = rest.split_at(count);
        let depth = if side > 0.0 { row.iter().sum::<f64>() / side } else { 0.0 };
        let mut along = 0.0;
        for size in row {
            let length = if depth > 0.0 { size / depth } else { 0.0 };
            areas.push(if left.width >= left.height {
                TreemapRectangle { x: left.x, y: left.y + along, width: depth, height: length }
            } else {
                TreemapRectangle { x: left.x + along, y: left.y, width: length, height: depth }
            });
            along += length;
        }
        left = if left.width >= left.height {
            TreemapRectangle { x: left.x + depth, width: (left.width - depth).max(0.0), ..left }
        } else {
            TreemapRectangle { y: left.y + depth, height: (left.height - depth).max(0.0), ..left }
        };
        rest = further;
    }
    areas
}

/// The ratio of the longer to the shorter side of the most stretched rectangle in a row.
fn worst(row: &[f64], side: f64) -> f64 {
    let sum: f64 = row.iter().sum();
    let ratio =
        |size: &f64| (side * side * size / (sum * sum)).max(sum * sum / (side * side * size));
    row.iter().map(ratio).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_has_its_share_of_the_area_and_none_overlap() {
        let sizes = [60.0, 60.0, 40.0, 30.0, 20.0, 20.0, 10.0, 0.1];
        let areas =
            arranged(&sizes, TreemapRectangle { x: 0.0, y: 0.0, width: WIDTH, height: HEIGHT });
        let total: f64 = sizes.iter().sum();
        for (size, area) in sizes.iter().zip(&areas) {
            let share = area.width * area.height / (WIDTH * HEIGHT);
            assert!((share - size / total).abs() < 1e-6, "{area:?}");
            assert!(
                area.x + area.width <= WIDTH + 1e-6 && area.y + area.height <= HEIGHT + 1e-6,
                "{area:?}"
            );
        }
        for (at, one) in areas.iter().enumerate() {
            for other in &areas[at + 1..] {
                let apart = one.x + one.width <= other.x + 1e-6
                    || other.x + other.width <= one.x + 1e-6
                    || one.y + one.height <= other.y + 1e-6
                    || other.y + other.height <= one.y + 1e-6;
                assert!(apart, "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn a_name_that_was_cut_says_so() {
        assert_eq!([9, 8].map(|letters| cut("logistics", letters)), ["logistics", "logisti…"]);
    }

    #[test]
    fn nothing_has_a_picture_too() {
        for sizes in [&[][..], &[0.0], &[0.0, 0.0]] {
            let areas =
                arranged(sizes, TreemapRectangle { x: 0.0, y: 0.0, width: WIDTH, height: HEIGHT });
            assert!(
                areas.iter().all(|area| area.width.is_finite() && area.height.is_finite()),
                "{areas:?}"
            );
        }
    }
}
