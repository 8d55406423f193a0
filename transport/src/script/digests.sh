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
# Prints the identity and the path of each executable among "$@".
identify() {
    for f; do
        shift
        if [ -x "$f" ]; then set -- "$@" "$f"; fi
    done
    [ $# = 0 ] || stat -L --printf "$IDENTITY %n\n" -- "$@" 2>/dev/null
}
# The next two search line by line. A pattern such as ${text#*word} takes a time that grows with the
# square of the text, which for the binaries of a node is longer than the rest of a plan.
#
# Sets $found to the first word of the line of text $2 that goes on with $1.
word_before() {
    for line in $2; do
        found=${line%% *}
        [ "$line" != "$found$1" ] || return 0
    done
    return 1
}
# Sets $found to the rest of the line of text $2 that starts with $1.
rest_after() {
    for line in $2; do
        case $line in "$1"*) found=${line#"$1"} && return 0 ;; esac
    done
    return 1
}
# Prints what `sha256sum` would for the files "$@".
digests() (
    IFS=$NL
    set -f
    identities=$(identify "$@") known=
    if [ -n "$identities" ] && [ -O "$DIGESTS" ]; then
        while read -r line; do known=$known$line$NL; done <"$DIGESTS"
    fi
    for f; do
        shift
        if [ -x "$f" ] && word_before " $f" "$identities" && rest_after "$found " "$known" && [ ${#found} = 64 ]; then
            printf '%s  %s\n' "$found" "$f"
        else
            set -- "$@" "$f"
        fi
    done
    [ $# != 0 ] || return 0
    hashed=$(sha256sum -- "$@" 2>&1)
    printf '%s\n' "$hashed"
    for f; do
        [ -x "$f" ] && word_before " $f" "$identities" && [ "${found%%.*}" -gt 1048576 ] || continue
        identity=$found ctime=${found%.*}
        word_before "  $f" "$hashed" || continue
        # A file system may keep the ctime of a write within the same second.
        if [ $(($(date +%s) - ${ctime##*.})) -ge 2 ]; then remember_digest "$f" "$identity" "$found"; fi
    done
)
