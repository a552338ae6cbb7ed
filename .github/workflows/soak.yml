name: Soak

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$(make soak-parts)
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  soak:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make github-run TARGET=soak
        env:
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports-${{ matrix.part }}
          path: target/soak
          retention-days: 14
