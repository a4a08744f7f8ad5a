//! Lays out nearly square rectangles with areas proportional to given weights.
//!
//! Starting with the largest weight, it fills a row along the shorter side of the remaining space
//! while that improves the aspect ratios (Bruls, Huizing and van Wijk, "Squarified treemaps").

/// A rectangle in normalized coordinates, from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Rectangle {
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) width: f64,
    pub(super) height: f64,
}

/// One rectangle per weight. Weights must be positive and in descending order. `ratio` is the map's
/// width divided by its height.
pub(super) fn squarified(weights: &[f64], ratio: f64) -> Vec<Rectangle> {
    let total: f64 = weights.iter().sum();
    let areas: Vec<f64> = weights
        .iter()
        .map(|weight| weight / total * ratio)
        .collect();
    let mut left = Rectangle {
        x: 0.0,
        y: 0.0,
        width: ratio,
        height: 1.0,
    };
    let mut rectangles = Vec::new();
    let mut rest = areas.as_slice();
    while !rest.is_empty() {
        let side = left.width.min(left.height);
        let mut count = 1;
        while count < rest.len() && worst(&rest[..=count], side) <= worst(&rest[..count], side) {
            count += 1;
        }
        let (row, others) = rest.split_at(count);
        left = lay_row(row, left, &mut rectangles);
        rest = others;
    }
    for one in &mut rectangles {
        one.x /= ratio;
        one.width /= ratio;
    }
    rectangles
}

/// The worst aspect ratio in a row.
fn worst(row: &[f64], side: f64) -> f64 {
    let sum: f64 = row.iter().sum();
    let depth = sum / side;
    row.iter()
        .map(|area| {
            let length = area / depth;
            (length / depth).max(depth / length)
        })
        .fold(0.0, f64::max)
}

/// Lays a row along the shorter side, and returns the remaining space.
fn lay_row(row: &[f64], left: Rectangle, rectangles: &mut Vec<Rectangle>) -> Rectangle {
    let sum: f64 = row.iter().sum();
    let is_wide = left.width >= left.height;
    let side = if is_wide { left.height } else { left.width };
    let depth = sum / side;
    let mut along = 0.0;
    for area in row {
        let length = area / depth;
        rectangles.push(match is_wide {
            true => Rectangle {
                x: left.x,
                y: left.y + along,
                width: depth,
                height: length,
            },
            false => Rectangle {
                x: left.x + along,
                y: left.y,
                width: length,
                height: depth,
            },
        });
        along += length;
    }
    match is_wide {
        true => Rectangle {
            x: left.x + depth,
            width: left.width - depth,
            ..left
        },
        false => Rectangle {
            y: left.y + depth,
            height: left.height - depth,
            ..left
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn areas_are_proportional_to_weights_and_within_bounds() {
        let weights = [6.0, 6.0, 4.0, 3.0, 2.0, 2.0, 1.0];
        let total: f64 = weights.iter().sum();
        let rectangles = squarified(&weights, 1.5);
        assert_eq!(rectangles.len(), weights.len());
        for (one, weight) in rectangles.iter().zip(weights) {
            let area = one.width * one.height;
            assert!((area - weight / total).abs() < 1e-9, "{one:?}");
            assert!(one.x >= 0.0 && one.x + one.width <= 1.0 + 1e-9, "{one:?}");
            assert!(one.y >= 0.0 && one.y + one.height <= 1.0 + 1e-9, "{one:?}");
        }
    }
}
