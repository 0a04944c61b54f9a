# shellcheck shell=sh
# Functions that install.sh and the Debian package use to query and upgrade the agent.

# `install.sh --user` changes these.
ENVIRONMENT_FILE=/etc/default/bargee
RUN_DIR=/run

# Converts a file in the syntax of systemd's EnvironmentFile= to shell code. systemd expands nothing,
# ignores lines that are not assignments, and reads an unquoted value up to the end of the line.
environment_file_to_shell() {
    # In a UTF-8 locale, gawk's patterns do not match invalid bytes.
    LC_ALL=C awk -v single="'" '
        # Removes the start of the input if it matches, and stores it in `part`.
        function take(pattern) {
            if (!match(text, "^(" pattern ")")) return 0
            part = substr(text, 1, RLENGTH)
            text = substr(text, RLENGTH + 1)
            return 1
        }
        # Appends a literal string to the output.
        function put(string) {
            gsub(single, single "\"" single "\"" single, string)
            printf "%s", single string single
        }
        { sub(/\r$/, ""); text = text $0 "\n" }
        END {
            for (; text != ""; take("[^\n]*\n")) {
                if (!take("[ \t]*[A-Za-z_][A-Za-z0-9_]*[ \t]*=")) continue
                gsub(/[ \t]/, "", part)
                printf "%s", part
                while (take("[ \t]*[\"" single "]")) {
                    if (part ~ single) {
                        if (take("[^" single "]+")) put(part)
                        take(single)
                    } else while (text != "" && !take("\"")) {
                        if (take("\\\\[\"$`\\\\]")) put(substr(part, 2))
                        else if (!take("\\\\\n") && take("[^\"\\\\]+|\\\\")) put(part)
                    }
                }
                take("[ \t]+")
                while (text !~ /^[ \t]*(\n|$)/) {
                    if (take("\\\\[^\n]")) put(substr(part, 2))
                    else if (!take("\\\\\n") && take("[^\\\\ \t\n]+|[ \t]+")) put(part)
                }
                print ""
            }
        }'
}

# Prints the environment file as shell code. The init systems other than systemd source it.
service_variables() {
    [ -r "$ENVIRONMENT_FILE" ] || return 0
    if [ -d /run/systemd/system ]; then
        environment_file_to_shell <"$ENVIRONMENT_FILE"
    else
        cat "$ENVIRONMENT_FILE"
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
    mkdir -p "$RUN_DIR"
    rm -f "$RUN_DIR/bargee-upgrade"
    touch "$RUN_DIR/bargee-upgrade"
    trap 'rm -f "$RUN_DIR/bargee-upgrade"' EXIT
    # Keep the marker after an interruption, because systemd finishes a restart that is queued.
    trap 'trap - EXIT; exit 1' HUP INT TERM
}

# print_defaults WORDS : prints /etc/bargee/defaults.yaml. WORDS is the comma-separated command that
# restarts Docker, which is the only engine that can need a restart.
print_defaults() {
    cat <<END
# Written by bargee's installer, and replaced at every upgrade. To change a setting, set it in
# config.yaml, which overrides this file. There, "command: none" turns the restart off.
engineRecovery:
  command: [$1]
END
}
