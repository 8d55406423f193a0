# Remembers the digests of large binaries in the file $DIGESTS, as lines of IDENTITY DIGEST. Hashing
# the binaries of Kubernetes takes longer than the rest of a plan. The file is on the host, so that
# a new checkout has it too, and in /run, so that the disk is read again after each boot.
#
# An identity is the size, device, inode, mtime and ctime. Only root may be able to change the
# binary, because a write through a memory mapping can keep the ctime. Small files are cheap to hash,
# and the digest of a secret must not be stored.
IDENTITY=%s.%d.%i.%.9Y.%.9Z
# Stores the digest $3 of binary $1, whose identity is $2.
remember_digest() {
    [ -O / ] && [ -x "$1" ] && [ "${2%%.*}" -gt 1048576 ] && resolve "$1" >/dev/null || return 0
    (umask 077 && printf '%s %s\n' "$2" "$3" >>"$DIGESTS") || :
} 2>/dev/null
# Stores the digest $2 of binary $1, which this script has just verified and moved into place.
remember_upload() { remember_digest "$1" "$(stat -c "$IDENTITY" -- "$1")" "$2"; }
# Prints the path and then the identity of each executable among "$@".
identify() {
    for f; do
        shift
        if [ -x "$f" ]; then set -- "$@" "$f"; fi
    done
    [ $# = 0 ] || stat -L --printf "%n\n$IDENTITY\n" -- "$@" 2>/dev/null
}
# Sets $found to the line of text $2 that follows the start of a line $1, without that start.
find_after() {
    case $NL$2 in *"$NL$1"*) ;; *) return 1 ;; esac
    found=$NL$2
    found=${found#*"$NL$1"}
    found=${found%%"$NL"*}
}
# Prints what `sha256sum` would for the files "$@".
digests() {
    identities=$(identify "$@") known=
    if [ -n "$identities" ] && [ -O "$DIGESTS" ]; then
        while read -r line; do known=$known$line$NL; done <"$DIGESTS"
    fi
    for f; do
        shift
        if find_after "$f$NL" "$identities" && find_after "$found " "$known" && [ ${#found} = 64 ]; then
            printf '%s  %s\n' "$found" "$f"
        else
            set -- "$@" "$f"
        fi
    done
    [ $# != 0 ] || return 0
    hashed=$(sha256sum -- "$@" 2>&1)
    printf '%s\n' "$hashed"
    for f; do
        find_after "$f$NL" "$identities" && [ "${found%%.*}" -gt 1048576 ] || continue
        case $hashed$NL in *"  $f$NL"*) ;; *) continue ;; esac
        digest=$hashed$NL
        digest=${digest%%"  $f$NL"*} ctime=${found%.*}
        # A file system may keep the ctime of a write within the same second.
        if [ $(($(date +%s) - ${ctime##*.})) -ge 2 ]; then remember_digest "$f" "$found" "${digest##*"$NL"}"; fi
    done
}
