#!/bin/sh
# Adds Headrace's package repository to this host.
#
#   curl -fsSLO @URL@/setup.sh && sudo sh setup.sh [--dry-run]
#
# It does not install the package. Run apt or dnf afterward.
set -eu

url=${HEADRACE_REPOSITORY:-@URL@}
fingerprint=@FINGERPRINT@
checksum=@SHA256@
dry=
case ${1:-} in
--dry-run) dry=yes ;;
'') ;;
*)
    sed -n '2,/^set /s/^#//p' "$0"
    exit 2
    ;;
esac

log() { echo "headrace: $*"; }
fail() {
    log "$*" >&2
    exit 1
}
put() { # PATH: write stdin to the file
    if [ "$dry" ]; then
        log "would write $1:"
        sed 's/^/    /'
    else
        log "writing $1"
        mkdir -p "$(dirname "$1")"
        cat >"$1"
        chmod 0644 "$1"
    fi
}

[ "$dry" ] || [ "$(id -u)" = 0 ] || fail "run this as root, or with --dry-run to see what it does"
command -v curl >/dev/null || fail "curl is required"
key=$(mktemp)
trap 'rm -f "$key"' EXIT
curl -fsSL "$url/headrace.asc" -o "$key" || fail "cannot download $url/headrace.asc"
echo "$checksum  $key" | sha256sum --check --status ||
    fail "the key at $url does not match the expected key ($fingerprint); nothing was changed"
log "the repository's key is $fingerprint"

if command -v apt-get >/dev/null; then
    put /etc/apt/keyrings/headrace.asc <"$key"
    put /etc/apt/sources.list.d/headrace.sources <<END
Types: deb
URIs: $url/apt
Suites: stable
Components: main
Signed-By: /etc/apt/keyrings/headrace.asc
END
    next="apt-get update && apt-get install headrace"
elif command -v dnf >/dev/null; then
    put /etc/pki/rpm-gpg/RPM-GPG-KEY-headrace <"$key"
    put /etc/yum.repos.d/headrace.repo <<END
[headrace]
name=Headrace
baseurl=$url/yum
gpgcheck=1
repo_gpgcheck=1
gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-headrace
END
    next="dnf install headrace"
else
    fail "this host has neither apt nor dnf: install the package manually"
fi
log "next, run: $next"
