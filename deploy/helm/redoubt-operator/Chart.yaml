apiVersion: v2
name: redoubt-operator
description: The Kubernetes operator for Redoubt, a highly available, Redis-compatible data store.
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.33.0-0"
