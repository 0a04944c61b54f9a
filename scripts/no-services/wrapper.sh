#!/bin/sh
# Keeps Debian packages from enabling or starting their services when they are installed.
#
# `need_packages` in scripts/lib.sh puts this directory first in the PATH of the packages' install
# scripts, which then reach this file through the links beside it. A service is registered as
# disabled, so a later upgrade of its package does not enable it either.
set -eu

tool=$(basename "$0")
case $tool in
    deb-systemd-invoke | invoke-rc.d) exit 0 ;;
esac

for argument in "$@"; do
    shift
    case $tool:$argument in
        deb-systemd-helper:enable) argument=update-state ;;
        update-rc.d:defaults) argument=defaults-disabled ;;
    esac
    set -- "$@" "$argument"
done
PATH=/usr/sbin:/usr/bin:/sbin:/bin exec "$tool" "$@"
