#!/bin/sh
# Operates the worker on this host. It runs from active/; the role writes only staged/.
#
#   worker.sh state             print `outdated` and `unhealthy`, where they apply
#   worker.sh activate SECONDS  restart an outdated or unhealthy worker, and wait until it is healthy
set -eu
cd /etc/headrace-connect
unit=headrace-connect.service

is_outdated() {
  [ -e restarting ] || ! diff -r -x '*.p12' staged active >/dev/null 2>&1
}

health() {
  systemctl is-active "$unit" &&
    HEADRACE_CONNECT_CONFIG=active/connect.yaml headrace connect workers
}

# The REST server cannot read PEM. File permissions protect the stores, not their password.
convert_certificates() {
  openssl pkcs12 -export -in next/worker.crt -inkey next/worker.key -passout pass:headrace \
    -out next/keystore.p12
  csplit --quiet --elide-empty-files --prefix=next/anchor- next/ca.crt '/BEGIN CERT/' '{*}'
  for anchor in next/anchor-*; do
    ! grep -q 'BEGIN CERT' "$anchor" ||
      keytool -importcert -noprompt -alias "$anchor" -file "$anchor" -storepass headrace \
        -storetype PKCS12 -keystore next/truststore.p12
    rm "$anchor"
  done
  chmod 0640 next/*.p12
}

replace() {
  rm -rf next
  cp -a staged next
  [ ! -e next/worker.crt ] || convert_certificates
  touch restarting
  [ "$(systemctl show --property ActiveState --value "$unit")" = inactive ] || systemctl stop "$unit"
  rm -rf active
  mv next active
  install -m 0644 "active/$unit" /etc/systemd/system/
  systemctl daemon-reload
}

fail() { # REASON
  echo "The worker $1. Its log (journalctl -u $unit):"
  journalctl --unit "$unit" --since "@$started" --output cat | grep -Ev '^(INFO|\s|$)' | tail -12
  exit 1
}

activate() { # SECONDS
  # The script of an interrupted run may still be running.
  exec 9>/run/headrace-connect.lock
  flock 9
  if is_outdated || ! health >/dev/null 2>&1; then replace >&2; fi
  started=$(date +%s)
  systemctl enable --quiet --now "$unit"
  pid=$(systemctl show --property MainPID --value "$unit")
  until report=$(health 2>&1); do
    [ -d "/proc/$pid" ] || fail "has exited"
    [ $(($(date +%s) - started)) -lt "$1" ] || fail "is not healthy after $1 s: $report"
    sleep 3
  done
  rm -f restarting
  for directory in /opt/headrace-connect/*; do
    grep -qF "$directory" active/worker.properties "active/$unit" || rm -rf "$directory"
  done
}

case $1 in
  state)
    if is_outdated; then echo outdated; fi
    health >/dev/null 2>&1 || echo unhealthy
    ;;
  activate) activate "$2" ;;
esac
