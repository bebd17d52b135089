apiVersion: v2
name: fencing-proxy
description: One fence in front of an API with any number of replicas.
type: application
version: 1.0.4
appVersion: 1.0.4
kubeVersion: ">=1.20.0-0"
