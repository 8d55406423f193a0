# shellcheck shell=bash
# The temporary directory of a run, the environment of its commands, and their output.

die() { echo "quickstart: $*" >&2; exit 1; }

# Prints a line, in a terminal with an ANSI style: styled CODE TEXT
styled() {
  if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then printf '\033[%sm%s\033[0m\n' "$@"; else echo "$2"; fi
}

heading() { echo; styled '1;36' "# $1"; }

remove_hosts() { [ ! -L "$1/cgroup" ] || TOUR=$1 "$repository/quickstart.d/hosts" remove; }

# The name of a directory has the ID of its process, so that concurrent runs leave each other alone.
remove_killed_sessions() {
  local session process
  for session in /tmp/quorate-tour.*.*; do
    if [ -L "$session" ] || [ ! -O "$session" ]; then continue; fi
    process=${session%.*}
    if kill -0 "${process##*.}" 2>/dev/null; then continue; fi
    echo "Removing $session, which a killed run has left."
    remove_hosts "$session"
    rm -rf "$session"
  done
}

close_session() {
  trap '' INT TERM HUP PIPE
  remove_hosts "$work"
  rm -rf "$work"
}

# Creates $work. It ignores TMPDIR, because the paths of SSH's sockets must be short and plain.
open_session() {
  remove_killed_sessions
  work=$(mktemp -d "/tmp/quorate-tour.$$.XXXXXX")
  trap close_session EXIT
  trap 'exit 130' INT TERM HUP PIPE
  mkdir "$work/bin" "$work/tmp"
}

# Runs a command without the user's age identity, SSH agent and settings for Quorate.
isolated() {
  env -i HOME="$work" TOUR="$work" TMPDIR="$work/tmp" PATH="$work/bin:$PATH" USER="${USER:-}" \
    TERM="${TERM:-dumb}" LANG="${LANG:-C}" NO_COLOR="${NO_COLOR:-}" "$@"
}

run() {
  styled 1 "\$ $*"
  isolated "$@" </dev/null
}

# In a terminal, shows a line until the next one replaces it. A long line is cut, and not wrapped.
show_progress() { [ ! -t 1 ] || printf '\033[K\033[?7l%s\033[?7h\r' "$1"; }

# Copies the summary of a plan, and the last paragraph after it. The steps fill several screens.
excerpt() {
  local line part=plan ending='' previous=''
  while IFS= read -r line; do
    case $part,$line in
      plan,*'── Summary'*)
        part=summary ending=''
        show_progress ''
        echo "$line"
        ;;
      summary,) part=rest ;;
      summary,*) echo "$line" ;;
      *,) ;;
      *)
        show_progress "$line"
        if [ -z "$previous" ]; then ending=$line; else ending+=$'\n'$line; fi
        ;;
    esac
    previous=$line
  done
  show_progress ''
  [ -z "$ending" ] || printf '  ⋮\n%s\n' "$ending"
}

# Runs a plan or an apply. Shows an excerpt, or everything if it fails.
run_briefly() {
  local colors=
  if [ -t 1 ]; then colors=1; fi
  styled 1 "\$ $*"
  if isolated CLICOLOR_FORCE="$colors" "$@" </dev/null 2>&1 | tee "$work/output" | excerpt; then
    cat "$work/output" >>"$work/tour.log"
    return
  fi
  cat "$work/output" >&2
  die "\"$*\" failed. Its whole output is above."
}

# Changes main.hcl with sed, and shows the difference: edit SED_ARGUMENT...
edit() {
  local line
  sed "$@" main.hcl >"$work/edited"
  if diff main.hcl "$work/edited" >"$work/difference"; then die "no line of main.hcl matches: $*"; fi
  styled 1 "\$ \$EDITOR main.hcl"
  while IFS= read -r line; do
    case $line in
      '<'*) styled 31 "-${line:2}" ;;
      '>'*) styled 32 "+${line:2}" ;;
    esac
  done <"$work/difference"
  mv "$work/edited" main.hcl
}
