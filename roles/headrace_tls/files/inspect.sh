#!/bin/bash
# Prints a node's TLS state as lines of a name and base64 text. Changes nothing, and prints no key.
# Usage: inspect.sh TLS_DIRECTORY CONFIG_FILE
emit() { echo "$1 $("${@:2}" 2>/dev/null | base64 --wrap=0)"; }

if [ -e /usr/bin/headrace ]; then echo installed; fi
if systemctl is-active --quiet headrace.service; then
  emit running cat "$2"
  if [ -e "$1/nodes.crt" ]; then emit cluster headrace cluster info --format=json; fi
fi
for file in ca.crt node.crt nodes.crt; do emit $file cat "$1/$file"; done
# A signing request carries the public key.
for file in node.key next.key; do
  if [ -s "$1/$file" ]; then emit $file headrace security request --key "$1/$file" localhost; fi
done
