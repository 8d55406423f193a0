# README.md describes the environments and their variables.
spec:
  # "New pipeline" runs one operation on one cluster if you choose a wave, and otherwise a rollout.
  inputs:
    wave: { default: all, options: [all, dev, staging, prod] }
    cluster: { default: "", regex: '^[-_./a-zA-Z0-9]*$', description: "The directory within the wave, such as eu" }
    operation: { default: apply, options: [apply, restart, reboot, replace, destroy] }
    arguments: { default: "", regex: '^[-_. a-zA-Z0-9"\[\]]*$', description: "The members to restart or reboot, or the addresses to replace" }
---
default:
  # Set the digest of an image that you have verified.
  image: ghcr.io/quorate/quorate@sha256:0000000000000000000000000000000000000000000000000000000000000000
  tags: [$CLUSTERS_RUNNER]
  # GitLab's default of one hour would kill the rollout of a large cluster.
  timeout: 24h

variables:
  QUORATE_ACTOR: $GITLAB_USER_LOGIN/job-$CI_JOB_ID
  # The credentials for states in this project. Variables in its settings take precedence.
  QUORATE_HTTP_USERNAME: gitlab-ci-token
  QUORATE_HTTP_PASSWORD: $CI_JOB_TOKEN
  CLUSTERS_RUNNER: saas-linux-small-amd64
  REVIEW_RUNNER: saas-linux-small-amd64
  ONLY_WAVE: $[[ inputs.wave ]]
  CLUSTER: $[[ inputs.cluster ]]
  OPERATION: $[[ inputs.operation ]]
  ARGUMENTS: $[[ inputs.arguments ]]

# A wave is planned once the previous one has succeeded.
stages: [check, dev, staging, prod]

# The merge request links to the summary. A comment would need a token that can write, and the merge
# request's code could read that token.
review:
  stage: check
  tags: [$REVIEW_RUNNER]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables: { GIT_DEPTH: "0" } # The base shows deleted clusters and changed keys.
  script: ./pipeline review
  artifacts: { when: always, expose_as: Quorate plan, paths: [plans/summary.md] }

# Any branch can name an environment, and then gets those of its variables that are not protected.
secrets-are-protected:
  stage: check
  tags: [$REVIEW_RUNNER]
  parallel:
    matrix:
      - WAVE: [dev, staging, prod]
  environment: { name: $WAVE-maintain, action: verify }
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script: |
    if [ -n "$SSH_PRIVATE_KEY$AWS_SECRET_ACCESS_KEY$QUORATE_IDENTITY" ]; then
      echo "Other branches get the secrets of $WAVE. Mark them as protected, and replace them."
      exit 1
    fi

.wave:
  rules:
    - if: $CI_COMMIT_BRANCH != $CI_DEFAULT_BRANCH || $CI_PIPELINE_SOURCE == "schedule"
      when: never
    - if: $ONLY_WAVE != "all" && $ONLY_WAVE != $WAVE
      when: never

.plan:
  environment: { name: $WAVE, action: prepare }
  rules: [!reference [.wave, rules], { when: on_success }]
  dependencies: []
  before_script:
    - |
      if [ -n "$QUORATE_IDENTITY" ]; then
        echo "This job needs no identity. Give QUORATE_IDENTITY the environment scope $WAVE-*."
        exit 1
      fi
  script: ./pipeline plan "$WAVE${CLUSTER:+/$CLUSTER}" "$OPERATION" "$ARGUMENTS"
  # A cluster that fails does not block the others in its wave. The apply then ends the run.
  allow_failure: true
  artifacts:
    when: always
    paths: [plans]
    reports: { dotenv: plans/digest.env }

.apply:
  environment: $WAVE-apply
  rules: [!reference [.wave, rules], { when: manual, allow_failure: false }]
  script: ./pipeline apply "$WAVE${CLUSTER:+/$CLUSTER}" "$DIGEST"

plan-dev: { extends: .plan, stage: dev, variables: { WAVE: dev } }
apply-dev: { extends: .apply, stage: dev, variables: { WAVE: dev }, needs: [plan-dev] }
plan-staging: { extends: .plan, stage: staging, variables: { WAVE: staging } }
apply-staging: { extends: .apply, stage: staging, variables: { WAVE: staging }, needs: [plan-staging] }
plan-prod: { extends: .plan, stage: prod, variables: { WAVE: prod } }
apply-prod: { extends: .apply, stage: prod, variables: { WAVE: prod }, needs: [plan-prod] }

# Add two schedules, with the descriptions "maintain" and "report".
.scheduled:
  stage: check
  parallel:
    matrix:
      - WAVE: [dev, staging, prod]
  script: ./pipeline "$CI_PIPELINE_SCHEDULE_DESCRIPTION" "$WAVE"

# A job gets all variables of its environment, so the one that needs the identity has its own.
maintain:
  extends: .scheduled
  environment: { name: $WAVE-maintain, action: access }
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_PIPELINE_SCHEDULE_DESCRIPTION == "maintain"

report:
  extends: .scheduled
  environment: { name: $WAVE, action: access }
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule" && $CI_PIPELINE_SCHEDULE_DESCRIPTION != "maintain"
