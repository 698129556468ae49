//! Approximate nearest neighbor search in a hierarchical navigable small world (HNSW) graph.
//!
//! A [`Graph`] is independent of keys and RESP. Its nodes are numbered from 0 without gaps, and the caller stores
//! its own data for each node, for example in [`Pages`]. A clone shares all pages with the original, so a reader can
//! search a clone while a writer changes the original. The same operations produce the same graph on every CPU.
//!
//! Source: Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search using Hierarchical
//! Navigable Small World graphs".

mod affine;
mod distance;
mod exact;
mod geometry;
mod graph;
mod pages;
mod vector;

pub use affine::AffineSpace;
pub use exact::{Element, ExactSpace, Metric};
pub use geometry::Geometry;
pub use graph::{Graph, Insertion, InvalidGraph, LEVEL_MAX, Loader, Neighbor, NodeId};
pub use pages::Pages;
pub use vector::{Quantization, Space, Vector};
