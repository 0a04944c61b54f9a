# shellcheck shell=sh
# Functions that install.sh and the Debian package use to query the agent.

# cli ARGS... : runs the CLI with the service's settings. The caller's variables are dropped,
# because they could select the agent of another device.
cli() {
    env -i /bin/sh -ac '[ ! -r /etc/default/bargee ] || . /etc/default/bargee
        exec /usr/local/bin/bargee "$@"' sh "$@" 2>/dev/null
}

# field SECTION KEY : prints SECTION.KEY of the CLI's YAML output on stdin, if it is there.
field() { sed -n "/^$1:/,/^[^ ]/s/^  $2: //p"; }

# Prints the engine that a running agent is connected to, if any.
running_engine() { cli status -o yaml | field engine name | tr '[:upper:]' '[:lower:]'; }

# Succeeds if stopping the agent would stop its workloads. A paused agent does not drain.
would_drain() {
    [ "$(cli config show -o yaml | field shutdown policy)" = drain ] \
        && status=$(cli status -o yaml) && [ -z "$(echo "$status" | field quiesced until)" ]
}
