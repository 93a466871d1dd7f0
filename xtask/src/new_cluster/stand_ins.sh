# Stand-ins for the commands that need real machines. $MACHINES has a folder for each address.

sudo() { "$@"; }

# scp FILE... ADDRESS:
scp() {
    local target=${!#}
    cp "${@:1:$#-1}" "$MACHINES/${target%:}/home"
}

# Starts the member as the unit file $UNIT says. Like a unit of the type notify, it waits until the
# member is ready.
systemctl() (
    [ "$*" = "enable --now synod" ]
    setting() { sed -n "s/^$1=-\?//p" "$UNIT"; }
    user=$(setting User)
    install -d -o "$user" -g "$user" -m "$(setting StateDirectoryMode)" "/var/lib/$(setting StateDirectory)"
    # The program is in $PATH, but not where the package puts it.
    start=$(setting ExecStart | sed 's|^/usr/bin/||')
    variables=$(setting Environment; grep '^[A-Z]' "$(setting EnvironmentFile)")
    : >journal
    env $variables setpriv --reuid "$user" --regid "$user" --clear-groups $start >journal 2>&1 &
    for _ in $(seq 300); do
        grep -q "$READY_LINE" journal && exit
        kill -0 $! || break
        sleep 0.1
    done
    cat journal
    exit 1
)
