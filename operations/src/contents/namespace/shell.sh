# Runs commands until its input ends. See shell.rs.
exec 3>&1
while read -r length command; do
  # `cat` consumes what the command has not read, which would pass for the next request.
  errors=$(head -c "$length" | { (eval "$command"); status=$?; cat >/dev/null; exit "$status"; } 2>&1 >&3)
  printf '\000%s %s\000' "$?" "$errors"
done
