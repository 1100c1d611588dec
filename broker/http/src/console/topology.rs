//! Draws a network of brokers as SVG: this broker, its peers and failing addresses, and the brokers behind the peers.

mod graph;

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use self::graph::{Graph, Link, Node, Subject};
use super::{format, network, text};

const BOX_WIDTH: i32 = 168;
const BOX_HEIGHT: i32 = 42;
const ROW_HEIGHT: i32 = 54;

/// The line from this broker to a peer is a curve, followed by a straight part that carries the rates.
const CURVE_WIDTH: i32 = 84;
const STRAIGHT_WIDTH: i32 = 96;

/// The space between the columns of peers and distant brokers.
const COLUMN_GAP: i32 = 56;

/// The distance between the lines where they meet this broker.
const PORT_SPACING: i32 = 14;

const ARROW_LENGTH: i32 = 9;

const LABEL_CHARS_MAX: usize = 20;
const TITLE_CHARS_MAX: usize = 300;

type Point = (i32, i32);

/// The origin is the center of this broker's box.
#[derive(Debug, Template)]
#[template(path = "parts/topology.html")]
pub(super) struct Topology {
    corner: Point,
    width: i32,
    height: i32,
    boxes: Vec<Shape>,
    edges: Vec<Edge>,
    /// Some brokers or bridges are left out.
    pub(super) is_partial: bool,
}

#[derive(Debug)]
struct Shape {
    center: Point,
    height: i32,
    /// The CSS class.
    tone: &'static str,
    label: String,
    state: String,
    /// The tooltip.
    title: String,
}

#[derive(Debug, Default)]
struct Edge {
    tone: &'static str,
    /// SVG paths.
    line: String,
    arrows: String,
    rates: Vec<(Point, String)>,
}

impl Topology {
    pub(super) fn of(network: &wire::NetworkStatus) -> Self {
        let graph = Graph::of(network);
        let rows = graph.rows[0].max(graph.rows[1]).max(1);
        let mut own = Shape::new((0, 0), "accent", &network.broker_name, "This broker");
        own.height = (BOX_HEIGHT + 10).max((rows + 1) * PORT_SPACING);
        let nodes = graph.nodes.iter();
        let mut boxes: Vec<_> = nodes.map(|node| Shape::of(&graph, node)).collect();
        let spokes = graph.nodes.iter().zip(&boxes);
        let spokes = spokes.filter(|(node, _)| node.column.abs() == 1);
        let spokes = spokes.map(|(node, shape)| Edge::spoke(node, shape));
        let links = graph.links.iter().map(|link| Edge::link(link, &boxes));
        let edges = spokes.chain(links).collect();
        boxes.insert(0, own);
        let columns = || boxes.iter().map(|shape| shape.center.0);
        let (left, right) = (columns().min().unwrap_or(0), columns().max().unwrap_or(0));
        // Arcs need space on the right of the last column.
        let margin = if graph.links.is_empty() {
            0
        } else {
            COLUMN_GAP
        };
        let width = right - left + BOX_WIDTH + margin + 4;
        let height = rows * ROW_HEIGHT + 8;
        Self {
            corner: (left - BOX_WIDTH / 2 - 2, -height / 2),
            width,
            height,
            boxes,
            edges,
            is_partial: graph.is_partial,
        }
    }
}

impl Shape {
    fn new(center: Point, tone: &'static str, name: &str, state: &str) -> Self {
        Self {
            center,
            height: BOX_HEIGHT,
            tone,
            label: text::shortened(name, LABEL_CHARS_MAX),
            state: state.to_owned(),
            title: text::shortened(name, TITLE_CHARS_MAX),
        }
    }

    fn of(graph: &Graph<'_>, node: &Node<'_>) -> Self {
        let first = BOX_WIDTH + CURVE_WIDTH + STRAIGHT_WIDTH;
        let x = node.column.signum() * first + (node.column.abs() - 1) * (BOX_WIDTH + COLUMN_GAP);
        let rows = graph.rows[usize::from(node.column > 0)];
        let center = (x, (2 * node.row + 1 - rows) * ROW_HEIGHT / 2);
        match node.subject {
            Subject::Peer(peer) => {
                let (tone, state) = condition(peer);
                Self::new(center, tone, &peer.name, &state)
            }
            Subject::Address(dialed) => {
                let target = network::target(dialed);
                let address = target.strip_prefix("tcp://").unwrap_or(target);
                Self::new(center, "critical", address, network::state(dialed).0)
            }
            Subject::Distant(id) => Self {
                title: text::shortened(id, TITLE_CHARS_MAX),
                ..Self::new(
                    center,
                    "plain",
                    "Distant broker",
                    &text::shortened(id, LABEL_CHARS_MAX),
                )
            },
        }
    }
}

/// The CSS class and the second line of a peer's box.
fn condition(peer: &wire::NetworkPeer) -> (&'static str, String) {
    if !peer.is_connected {
        ("critical", "Disconnected".to_owned())
    } else if !peer.blocked.is_empty() {
        let blocked = format::counted(peer.blocked.len() as u64, "destination");
        ("warning", format!("{blocked} blocked"))
    } else if peer.has_duplicate_name {
        ("warning", "Duplicate name".to_owned())
    } else {
        ("good", network::product(peer).to_owned())
    }
}

impl Edge {
    /// The line between this broker and a peer or an address.
    fn spoke(node: &Node<'_>, shape: &Shape) -> Self {
        let (side, (x, y)) = (node.column, shape.center);
        let start = (side * BOX_WIDTH / 2, y * PORT_SPACING / ROW_HEIGHT);
        let end = (x - side * BOX_WIDTH / 2, y);
        let bend = (end.0 - side * STRAIGHT_WIDTH, y);
        let mut edge = Self {
            tone: shape.tone,
            line: format!("{}H{}", curve(start, side, bend, -side), end.0),
            ..Self::default()
        };
        let Subject::Peer(peer) = node.subject else {
            return edge;
        };
        let flows = [
            ("outbound", "out", peer.forward_rate, end, side, -6),
            ("inbound", "in", peer.receive_rate, start, -side, 14),
        ];
        for (direction, word, rate, tip, heading, offset) in flows {
            if peer.direction == direction || peer.direction == "both" {
                edge.arrows += &arrow(tip, heading);
                let position = (bend.0.midpoint(end.0), y + offset);
                let label = format!("{word} {}/s", format::compact(rate));
                edge.rates.push((position, label));
            }
        }
        edge
    }

    /// A curve to the next column, or an arc within one.
    fn link(link: &Link, boxes: &[Shape]) -> Self {
        let (near, far) = (boxes[link.near].center, boxes[link.far].center);
        let side = if near.0 == far.0 { 1 } else { -1 };
        // An arc meets the boxes off center, where no other line does.
        let shift = if side == 1 {
            (far.1 - near.1).signum() * 11
        } else {
            0
        };
        let start = (near.0 + BOX_WIDTH / 2, near.1 + shift);
        let end = (far.0 + side * BOX_WIDTH / 2, far.1 - shift);
        let arrows = [
            link.flows_to_far.then(|| arrow(end, -side)),
            link.flows_to_near.then(|| arrow(start, -1)),
        ];
        Self {
            tone: "plain",
            line: curve(start, 1, end, side),
            arrows: arrows.into_iter().flatten().collect(),
            rates: Vec::new(),
        }
    }
}

/// A path that leaves each point horizontally, to its right (1) or left (-1), and is straight where an arrowhead may be.
fn curve((x1, y1): Point, side1: i32, (x2, y2): Point, side2: i32) -> String {
    let reach = if side1 == side2 {
        (8 + (y2 - y1).abs() / 5).min(COLUMN_GAP)
    } else {
        (x2 - x1).abs() / 2 - ARROW_LENGTH
    };
    let (from, to) = (x1 + side1 * ARROW_LENGTH, x2 + side2 * ARROW_LENGTH);
    let (control1, control2) = (from + side1 * reach, to + side2 * reach);
    format!("M{x1} {y1}H{from}C{control1} {y1} {control2} {y2} {to} {y2}H{x2}")
}

/// An arrowhead that points right (1) or left (-1).
fn arrow((x, y): Point, heading: i32) -> String {
    format!("M{x} {y}l{} -4.5v9z", -heading * ARROW_LENGTH)
}
