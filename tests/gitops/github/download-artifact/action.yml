# Stands in for actions/download-artifact.
inputs:
  name: {}
  path: { default: . }
runs:
  using: composite
  steps:
    - shell: bash
      run: cp -rT "$WORK/artifacts/${{ inputs.name }}" "${{ inputs.path }}"
