//! Approximate nearest neighbor search in a hierarchical navigable small world (HNSW) graph.
