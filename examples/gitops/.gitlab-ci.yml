# Runs ./pipeline to plan merge requests, apply merged changes and maintain the clusters weekly.
#
# README.md lists the variables for the environment "clusters" (main branch). Merge requests run in
# "plans", and are only validated unless you add variables there: a plan has root on the hosts.
# Both need PROJECT_TOKEN, with permission to push and to comment.

default:
  image: ghcr.io/quorate/quorate:0.1.0
  interruptible: false
  tags: [$CLUSTERS_RUNNER]
  before_script:
    # Git reads the token on demand, which keeps it out of the process list.
    - git remote set-url origin "https://pipeline@$CI_SERVER_HOST/$CI_PROJECT_PATH.git"
    - git config --replace-all credential.helper ""
    - git config --add credential.helper '!printf "password=%s\n" "$PROJECT_TOKEN"; :'
  after_script:
    - |
      for comment in .quorate/comments/*.md; do
        [ -e "$comment" ] || continue
        where=issues
        [ -z "$CI_MERGE_REQUEST_IID" ] || where=merge_requests/$CI_MERGE_REQUEST_IID/notes
        curl --fail --silent --show-error --output /dev/null --header @- \
          --data-urlencode "title=Cluster $(basename "$comment" .md) needs a person" \
          --data-urlencode "body@$comment" --data-urlencode "description@$comment" \
          "$CI_API_V4_URL/projects/$CI_PROJECT_ID/$where" <<<"PRIVATE-TOKEN: $PROJECT_TOKEN"
      done

variables:
  GIT_DEPTH: 0
  # Runner tags. Merge requests run unreviewed code, and a branch can edit these lines: restrict a
  # self-hosted runner as "Isolate the runners" in README.md describes.
  CLUSTERS_RUNNER: saas-linux-small-amd64
  REVIEW_RUNNER: saas-linux-small-amd64

review:
  environment: { name: plans, action: access }
  tags: [$REVIEW_RUNNER]
  rules:
    # A fork gets no variables, and its changes never reach the hosts.
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_PROJECT_ID
  script:
    # A branch can remove this check, so it does not replace the protection. It keeps the pipeline
    # from working until that is in place.
    - |
      if [ -n "${SSH_PRIVATE_KEY:-}" ] && ! curl --fail --silent --output /dev/null --header @- \
        "$CI_API_V4_URL/projects/$CI_PROJECT_ID/protected_environments/plans" <<<"PRIVATE-TOKEN: $PROJECT_TOKEN"; then
        echo 'Any branch can use the SSH key. Protect the environment "plans" as README.md describes.'
        exit 1
      fi
    - git fetch -q origin "$CI_MERGE_REQUEST_TARGET_BRANCH_NAME"
    - ./pipeline review FETCH_HEAD

apply:
  environment: clusters
  resource_group: clusters # one job at a time
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - ./pipeline apply

maintain:
  environment: clusters
  resource_group: clusters # one job at a time
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - ./pipeline maintain

# "Run pipeline" with COMMAND, such as "apply prod" or "unlock prod ID".
by-hand:
  environment: clusters
  resource_group: clusters # one job at a time
  rules:
    - if: $CI_PIPELINE_SOURCE == "web" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - read -ra words <<<"${COMMAND:-apply}"
    - ./pipeline "${words[@]}"
