# shellcheck shell=sh
# Functions that install.sh and the Debian package use to query and pause the agent.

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

# field SECTION KEY : prints SECTION.KEY of the CLI's YAML output on stdin, if it is there.
field() { sed -n "/^$1:/,/^[^ ]/s/^  $2: //p"; }

# Prints the engine that a running agent is connected to, if any.
running_engine() { cli status -o yaml | field engine name | tr '[:upper:]' '[:lower:]'; }

# Holds the end of the pause that an upgrade began, so that the next attempt can tell the pause of a
# failed upgrade from the user's.
PAUSE_FILE=/run/bargee-upgrade-pause
PAUSED=

# Prints the end of the agent's pause in Unix milliseconds, or nothing if it is not paused.
paused_until() { cli status -o yaml | field quiesced until; }

is_paused_by_upgrade() {
    recorded=$(cat $PAUSE_FILE 2>/dev/null) && actual=$(paused_until) || return 1
    # The agent converts the time from another clock, so it varies slightly.
    [ -n "$recorded" ] && [ -n "$actual" ] && [ $(((actual - recorded) / 100)) = 0 ]
}

# Pauses an agent that would stop its workloads when it is restarted. A paused agent does not drain.
pause_for_upgrade() {
    [ "$(cli config show -o yaml | field shutdown policy)" = drain ] || return 0
    [ -z "$(paused_until)" ] || is_paused_by_upgrade || return 0
    cli quiesce --for 10m >/dev/null || return 0
    PAUSED=yes
    paused_until >$PAUSE_FILE || true
}

# Ends the pause of this or an earlier upgrade, if the agent is running.
resume_after_upgrade() {
    [ -n "$PAUSED" ] || is_paused_by_upgrade || return 0
    if cli resume >/dev/null; then
        rm -f $PAUSE_FILE
    else
        echo "warning: reconciliation stays paused for up to 10 minutes: see 'bargee resume'" >&2
    fi
}
