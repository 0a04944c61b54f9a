# shellcheck shell=sh
# Functions that install.sh and the Debian package use to query and upgrade the agent.

# Prints /etc/default/bargee as shell code. For systemd, an unquoted value is the rest of the line,
# which a shell would split, expand or run as a command.
service_variables() {
    [ -r /etc/default/bargee ] || return 0
    if [ -d /run/systemd/system ]; then
        sed "s/[[:space:]]*\$//; /^[[:space:]]*;/d
            s/^[[:space:]]*\\([A-Za-z0-9_]*\\)[[:space:]]*=[[:space:]]*/\\1=/
            /^[A-Za-z0-9_]*=[^\"']/{ s/'/'\\\\''/g; s/=\\(.*\\)/='\\1'/; }" /etc/default/bargee
    else
        cat /etc/default/bargee
    fi
}

# with_settings COMMAND... : runs COMMAND with the service's variables. The caller's variables are
# dropped, because they could select the agent of another device.
with_settings() {
    # shellcheck disable=SC2016 # expanded by the inner shell
    service_variables | env -i /bin/sh -ac 'eval "$(cat)"; exec "$@"' sh "$@"
}

cli() { with_settings /usr/local/bin/bargee "$@" 2>/dev/null; }

# Prints the engine that a running agent is connected to, if any.
running_engine() {
    cli status -o yaml | sed -n '/^engine:/,/^[^ ]/s/^  name: //p' | tr '[:upper:]' '[:lower:]'
}

# Makes the agent ignore `shutdown.policy` until this script ends, for at most five minutes.
mark_upgrade() {
    mkdir -p /run
    rm -f /run/bargee-upgrade
    touch /run/bargee-upgrade
    trap 'rm -f /run/bargee-upgrade' EXIT
    # Keep the marker after an interruption, because systemd finishes a restart that is queued.
    trap 'trap - EXIT; exit 1' HUP INT TERM
}
