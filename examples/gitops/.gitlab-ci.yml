# README.md describes the environments and their variables.
default:
  # Set the digest of an image that you have verified.
  image: ghcr.io/quorate/quorate@sha256:0000000000000000000000000000000000000000000000000000000000000000
  tags: [$CLUSTERS_RUNNER]

variables:
  QUORATE_ACTOR: $GITLAB_USER_LOGIN/job-$CI_JOB_ID
  CLUSTERS_RUNNER: saas-linux-small-amd64
  REVIEW_RUNNER: saas-linux-small-amd64

validate:
  tags: [$REVIEW_RUNNER]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  script: ./pipeline validate

plan:
  environment: { name: clusters, action: prepare }
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH && $CI_PIPELINE_SOURCE != "schedule"
  script: ./pipeline plan
  # A cluster that fails does not block the plans of the others.
  allow_failure: true
  artifacts:
    when: always
    paths: [plans]
    reports: { dotenv: plans/digest.env }

apply:
  needs: [plan]
  environment: apply
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH && $CI_PIPELINE_SOURCE != "schedule"
      when: manual
  script: ./pipeline apply "$DIGEST"

maintain:
  environment: clusters
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script: ./pipeline maintain
