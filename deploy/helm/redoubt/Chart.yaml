apiVersion: v2
name: redoubt
description: A highly available group of Redis-compatible Redoubt servers. Requires the redoubt-operator chart.
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.33.0-0"
