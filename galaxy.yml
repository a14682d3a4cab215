---
# The repository root is also the Ansible collection, so that it installs from a git URL.
namespace: headrace
name: cluster
version: 0.6.0
description: Installs and operates clusters of Headrace, a Kafka-compatible streaming platform
readme: playbooks/README.md
authors: [Headrace maintainers]
license: [Apache-2.0]
repository: ""
tags: [infrastructure, linux, kafka, streaming]
build_ignore:
  - .*
  - ARCHITECTURE.md
  - CONTRIBUTING.md
  - Makefile
  - Pulumi.yaml
  - README.md
  - bench
  - broker
  - build
  - dist
  - docs
  - examples
  - inventories
  - mkdocs.yml
  - molecule
  - packaging
  - pulumi
  - pyproject.toml
  - requirements
  - tests
  - tools
  # These serve only a plain checkout.
  - ansible.cfg
  - site.yml
  - ansible/ansible.cfg
  - roles/*/action_plugins
  - ansible/inventory_plugins
  - roles/*/library
  - roles/*/module_utils
  - roles/*/plugins
