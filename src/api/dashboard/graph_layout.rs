//! Positions the boxes and arrows of a connected dependency graph with `layout-rs`.
//!
//! The result depends only on the graph's shape, so nothing moves when a workload changes state.

use std::panic::catch_unwind;

use layout::core::base::Orientation::LeftToRight;
use layout::core::format::{ClipHandle, RenderBackend};
use layout::core::geometry::{Point, Position};
use layout::core::style::StyleAttr;
use layout::std_shapes::shapes::{Arrow, Element, ShapeKind};
use layout::topo::layout::VisualGraph;

use crate::limits::{GRAPH_LAYOUT_ELEMENTS, GRAPH_OPTIMIZED_ELEMENTS};

pub const NODE_SIZE: Point = Point { x: 176.0, y: 52.0 };
pub const LABEL_SIZE: Point = Point { x: 72.0, y: 20.0 };
/// The free space around each box.
const SPACING: Point = Point { x: 36.0, y: 18.0 };

/// The positions of a graph's parts, in pixels.
pub struct Layout {
    /// The center of each node.
    pub nodes: Vec<Point>,
    pub edges: Vec<EdgeLayout>,
}

pub struct EdgeLayout {
    /// The center of the edge's label.
    pub label: Point,
    /// The points that the arrow passes through, from the dependent to its dependency.
    pub path: Vec<Point>,
}

/// Lays out `count` nodes and the `edges` between their indexes from left to right. Returns `None`
/// if the graph has a cycle or is too large.
pub fn arrange(count: usize, edges: &[(usize, usize)]) -> Option<Layout> {
    let depths = depths(count, edges)?;
    // An edge has a label or a bend in every column that it crosses.
    let bends: usize = edges.iter().map(|&(from, to)| 2 * (depths[to] - depths[from]) - 1).sum();
    if count + bends > GRAPH_LAYOUT_ELEMENTS {
        return None;
    }
    // `layout-rs` checks its geometry with assertions. One that fails must not take the other
    // graphs on the page with it.
    catch_unwind(|| place(&depths, edges, count + bends <= GRAPH_OPTIMIZED_ELEMENTS)).ok()
}

/// Returns the length of the longest path to each node, or `None` if there is a cycle.
fn depths(count: usize, edges: &[(usize, usize)]) -> Option<Vec<usize>> {
    let mut depths = vec![0; count];
    for _ in 0..count {
        let mut has_changed = false;
        for &(from, to) in edges {
            has_changed |= depths[to] <= depths[from];
            depths[to] = depths[to].max(depths[from] + 1);
        }
        if !has_changed {
            return Some(depths);
        }
    }
    None
}

fn place(depths: &[usize], edges: &[(usize, usize)], minimize_crossings: bool) -> Layout {
    let mut graph = VisualGraph::new(LeftToRight);
    // The cycle checks of `layout-rs` follow every path, which takes exponential time. Turn off
    // those that are optional, and add each edge before its target has edges to follow.
    graph.dag.set_validate(false);
    let mut order: Vec<usize> = (0..edges.len()).collect();
    order.sort_by_key(|&edge| depths[edges[edge].0]);

    let mut add_box = |size| {
        let mut element =
            Element::create(ShapeKind::new_box(""), StyleAttr::simple(), LeftToRight, size);
        element.pos = Position::new(Point::zero(), size, Point::zero(), SPACING);
        graph.add_node(element)
    };
    let nodes: Vec<_> = depths.iter().map(|_| add_box(NODE_SIZE)).collect();
    let labels: Vec<_> = edges.iter().map(|_| add_box(LABEL_SIZE)).collect();
    for &edge in &order {
        graph.add_edge(Arrow::simple(""), nodes[edges[edge].0], labels[edge]);
        graph.add_edge(Arrow::simple(""), labels[edge], nodes[edges[edge].1]);
    }
    let mut bends = BendRecorder::default();
    graph.do_it(false, !minimize_crossings, false, &mut bends);

    let nodes: Vec<_> = nodes.into_iter().map(|node| graph.pos(node).center()).collect();
    let sides = |center: Point, size: Point| {
        [-0.5, 0.5].map(|side| Point::new(center.x + side * size.x, center.y))
    };
    let mut placed: Vec<_> = order.into_iter().zip(bends.0.chunks(2)).collect();
    placed.sort_by_key(|(edge, _)| *edge);
    let edges = placed.into_iter().map(|(edge, bends)| {
        let ((from, to), label) = (edges[edge], graph.pos(labels[edge]).center());
        let ([_, start], [end, _]) = (sides(nodes[from], NODE_SIZE), sides(nodes[to], NODE_SIZE));
        let path = [&[start][..], &bends[0], &sides(label, LABEL_SIZE), &bends[1], &[end]].concat();
        EdgeLayout { label, path }
    });
    Layout { edges: edges.collect(), nodes }
}

/// Records the inner points of each arrow. `layout-rs` reveals them only by drawing.
#[derive(Default)]
struct BendRecorder(Vec<Vec<Point>>);

impl RenderBackend for BendRecorder {
    fn draw_arrow(
        &mut self,
        path: &[(Point, Point)],
        _: bool,
        _: (bool, bool),
        _: &StyleAttr,
        _: Option<String>,
        _: &str,
    ) {
        self.0.push(path[1..path.len() - 1].iter().map(|(_control, point)| *point).collect());
    }

    fn draw_rect(
        &mut self,
        _: Point,
        _: Point,
        _: &StyleAttr,
        _: Option<String>,
        _: Option<ClipHandle>,
    ) {
    }

    fn draw_line(&mut self, _: Point, _: Point, _: &StyleAttr, _: Option<String>) {}

    fn draw_circle(&mut self, _: Point, _: Point, _: &StyleAttr, _: Option<String>) {}

    fn draw_text(&mut self, _: Point, _: &str, _: &StyleAttr) {}

    fn create_clip(&mut self, _: Point, _: Point, _: usize) -> ClipHandle {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boxes_do_not_overlap_and_arrows_point_right() {
        let hub: Vec<_> = (0..199).map(|from| (from, 199)).collect();
        // The number of paths through this graph doubles with each pair of nodes.
        let ladder: Vec<_> =
            (0..80).flat_map(|from| [2, 3].map(|step| (from, from / 2 * 2 + step))).rev().collect();
        let shortcut = vec![(3, 0), (2, 0), (3, 1), (1, 2)];
        for (count, edges) in [(200, hub), (82, ladder), (4, shortcut)] {
            let Layout { nodes, edges: arrows } = arrange(count, &edges).unwrap();
            for (index, a) in nodes.iter().enumerate() {
                let is_apart = |b: &Point| {
                    (a.x - b.x).abs() >= NODE_SIZE.x || (a.y - b.y).abs() >= NODE_SIZE.y
                };
                assert!(nodes[..index].iter().all(is_apart));
            }
            assert_eq!(arrows.len(), edges.len());
            assert!(arrows.iter().all(|arrow| arrow.path.is_sorted_by_key(|point| point.x)));
        }
    }

    #[test]
    fn rejects_cycles_and_graphs_with_too_many_bends() {
        assert!(arrange(1, &[(0, 0)]).is_none());
        assert!(arrange(3, &[(0, 1), (1, 2), (2, 1)]).is_none());
        let fan: Vec<_> = (1..50).flat_map(|to| [(to - 1, to), (0, to)]).collect();
        assert!(arrange(50, &fan).is_none());
    }
}
