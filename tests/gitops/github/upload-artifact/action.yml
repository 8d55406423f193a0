# Stands in for actions/upload-artifact, which stores a file or the contents of a directory.
inputs:
  name: {}
  path: {}
  overwrite: {}
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        mkdir -p "$WORK/artifacts/${{ inputs.name }}"
        find "${{ inputs.path }}" -type f -exec cp -t "$WORK/artifacts/${{ inputs.name }}" {} +
