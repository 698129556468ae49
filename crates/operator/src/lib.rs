//! Redoubt in Kubernetes: the operator that keeps groups as their manifests want them, and the agent in each pod.
//!
//! A manifest of any kind becomes a [`group::Group`]. Failover is the group's own business: it works with no operator
//! and with no API server.

pub mod asks;
pub mod controller;
pub mod facts;
pub mod group;
pub mod instance;
pub mod kinds;
pub mod kubectl;
pub mod objects;
pub mod plan;
pub mod render;
pub mod tar;

#[cfg(test)]
mod samples;
