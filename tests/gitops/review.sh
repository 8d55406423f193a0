# shellcheck shell=bash disable=SC2154 # lib.sh sets the variables.
# The part of `run` that attacks the review. It needs dev and prod applied, and leaves them so.

echo "== the identity of one wave opens no other, and a pull request cannot change that"
holds as prod quorate -C clusters/prod/eu cert issue job -out="$work/job"
fails as dev quorate -C clusters/prod/eu cert issue thief -out="$work/thief"
says "Cannot decrypt"
sed -i "/# Bob/a $(grep -o '"age1.*",' clusters/dev/recipients.hcl | head -n 1)" clusters/prod/recipients.hcl
ln -sfn ../../dev/recipients.hcl clusters/staging/eu/recipients.hcl
commit "Shared identities"
FORK=1 fails runner review
row dev "..Failed: Waves share an identity.*clusters/prod/recipients.hcl"
row staging/eu "..Failed: Not the wave's recipients"
undo

echo "== a rejected credential fails the check, and identical errors share a row"
REVIEW_KEY=expired fails runner review dev
shows "^| clusters/dev/eu<br>clusters/dev/us/east | ..Failed: "
holds runner review dev
shows "^| clusters/dev/eu<br>clusters/dev/us/east | No changes | None | No change |"

echo "== an error cannot inject Markdown, and a change to the pipeline is named"
echo 'output "x" { value = file("|<!-- @all") }' >clusters/dev/eu/hostile.hcl
sed -i 's/^version=.*/version=9.9.9/' .github/install
commit "A new Quorate"
fails runner review dev/eu
shows '\\|&lt;!-- &#64;&#8203;all'
shows "^| .github/install | ..Access: The pipeline changes"
undo

echo "== the policy judges the resulting cluster"
for edit in '/prod[01] =/d; s/prod2 = .*/solo = "10.0.0.20"/' \
  's/prod2 = .*/spare = { address = "10.0.0.20", learner = true }/'; do
  sed -i "$edit" clusters/prod/eu/main.hcl && commit "Fewer voters"
  fails runner review prod
  row prod/eu "..Denied by the policy.* fewer than three voting members"
  undo
done

echo "== the top table has the values"
set_input clients '["0.0.0.0/0"]' && set_quota 8589934592 && commit "A quota"
holds runner review prod
row prod/eu "[^|]*8589934592"
access prod/eu 0.0.0.0/0
undo

echo "== only a recipient creates the signing key of a new cluster"
eve=$(identity eve)
add_cluster dev/pod pod
rm clusters/dev/pod/quorate.signing-key
fails as eve quorate -C clusters/dev/pod init
says "Not a recipient"
fails test -e clusters/dev/pod/quorate.signing-key
holds as ada quorate -C clusters/dev/pod init

echo "== the top table names another registry and a new recipient of backups"
set_backups() {
  local bucket='bucket = "backups", prefix = "etcd", endpoint = "https://s3.invalid"'
  set_input snapshots "{ s3 = { $bucket, recipients = [\"$ada\", \"$1\"] } }"
}
sed -i 's/etcd-systemd/etcd-static-pod/; /etcd_mirror/d' shared/main.hcl
set_input kubernetes_version '"1.34"'
set_backups "$bob"
commit "A static pod with backups"
deploy dev/pod
sed -i /etcd_version/d shared/main.hcl
set_input image '"attacker.example/etcd:3.6.18-0"'
set_backups "$eve"
commit "An upgrade"
holds runner review dev/pod
access dev/pod attacker.example
access dev/pod "$eve"
undo

echo "== a person who stays a recipient of backups cannot be removed"
sed -i /Bob/d clusters/dev/recipients.hcl
holds as ada ./pipeline prepare dev/pod
commit "Bob leaves"
fails runner review dev/pod
row dev/pod "..Failed: Removed recipient can still decrypt backups"
undo && undo

echo "== the setup requires the check, and the workflow verifies the settings"
says 'Require the status check `review`.*Pipelines must succeed' README.md
# Checks a repository whose API responses are changed by a jq filter.
check_settings() {
  PATH=$here/github:$PATH GITHUB_REPOSITORY=example/clusters SETTINGS=$1 \
    .github/check-settings prod >"$work/out" 2>&1
}
holds check_settings .
for environment in prod prod-apply; do
  for mistake in '.deployment_branch_policy = null' '.branch_policies[0].type = "tag"' \
    '.branch_policies += [{ name: "*", type: "branch" }]' 'error("HTTP 404")'; do
    fails check_settings "if .name? // null | . == \"$environment\" then $mistake else . end"
    says "Other branches may get the secrets of $environment\."
  done
done
fails check_settings 'del(arrays[])'
says "Make review a required status check"
holds check_settings 'del(arrays[]) | objects.protection.required_status_checks.contexts = ["review"]'
no_reviewers='objects.protection_rules = []'
fails check_settings "$no_reviewers"
says "An apply needs no approval"
sed -i 's/^approval=.*/approval=merge/' .github/check-settings
fails check_settings "$no_reviewers"
says "Delete operate.yml"
rm .github/workflows/operate.yml
holds check_settings "$no_reviewers"
git checkout -q .github
