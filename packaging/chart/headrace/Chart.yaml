apiVersion: v2
name: headrace
description: Event streaming with the Kafka API, three replicated nodes with no configuration
type: application
# Both are the product's version.
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.32.0-0"
keywords: [kafka, streaming, messaging]
annotations:
  artifacthub.io/license: Apache-2.0
