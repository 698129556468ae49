//! Redoubt on Kubernetes: the operator, which reconciles groups with their manifests, and the agent in each pod.
//!
//! A manifest of any kind is parsed into a [`group::Group`]. A group handles failover itself, so failover works without
//! the operator and without the API server.

pub mod annotations;
pub mod consent;
pub mod controller;
mod deadline;
pub mod facts;
pub mod group;
pub mod instance;
pub mod kinds;
pub mod kubectl;
pub mod objects;
pub mod plan;
pub mod render;
pub mod revision;
pub mod tar;
mod validation;

#[cfg(test)]
mod samples;
