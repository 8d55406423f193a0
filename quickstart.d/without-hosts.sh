# shellcheck shell=bash
# The stages for a machine on which no host can start. They have to work with macOS's Bash 3.2.

tour_without_hosts() {
  mkdir "$work/directories" "$work/recorded"

  heading "Apply examples/local-directories, which writes each member's files to a directory"
  cd "$work/directories" || exit
  cp "$repository/examples/local-directories/main.hcl" .
  run_briefly quorate init
  run_briefly quorate apply -auto-approve

  heading "See the files of one member, and that nothing is left to change"
  run find hosts/infra0 -type f
  run quorate plan -detailed-exitcode

  heading "Review an upgrade as in a pull request, from the recorded state of a real cluster"
  cd "$work/recorded" || exit
  cp "$repository"/quickstart.d/recorded/* .
  mv state.json quorate.state.json
  edit "s/\"$RELEASE\"/\"$NEXT_RELEASE\"/"
  run_briefly quorate plan -offline

  heading "For a real cluster, $advice:"
  printf '  %s\n\nNo etcd ran, because %s.\n' "$remedy" "$obstacle"
}
