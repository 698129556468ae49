apiVersion: v2
name: redoubt-operator
description: The Kubernetes operator for Redoubt, a highly available, Redis-compatible data store.
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.33.0-0"
