again=
announce() {
    logger -t quorate -- "run $run: $holder" 2>/dev/null 9>&- || :
}
locked() {
    printf '\n@quorate locked\n'
}
if [ -w /run ] && command -v flock >/dev/null && command -v timeout >/dev/null; then
    umask 077
    exec 9>>/run/quorate.lock
    until flock -n 9; do
        if [ "$(head -n 1 /run/quorate.lock)" != "$run" ]; then
            other=$(sed -n 2p /run/quorate.lock)
            printf '\n@quorate locked by %s\n' "${other:-another run holds the lock}"
            exit
        fi
        # This run reconnected. Its previous shell releases the lock within a minute.
        [ "$again" ] || locked
        again=1
        timeout 12 flock 9 && break
        [ "$(timeout 60 head -c 1 9>&-)" ] || exit
    done
    if [ -z "$again" ]; then
        # Wait for any step of a killed run that is still in progress.
        exec 8>>/run/quorate.steps
        timeout 15 flock 8
        exec 8>&-
        announce
    fi
    printf '%s\n' "$run" "$holder" >/run/quorate.lock
    [ "$again" ] || locked
    while [ "$(timeout 60 head -c 1 9>&-)" ]; do :; done
else
    announce
    printf '\n@quorate unlocked\n'
fi
