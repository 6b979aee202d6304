apiVersion: v2
name: oprc
description: A WebAssembly function host with a replicated object store
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.30.0-0" # the first version in which containers can wait without a shell before they stop
