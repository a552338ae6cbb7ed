name: Test

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    # A branch of this repository is already tested by its push.
    if: github.event.pull_request.head.repo.full_name != github.repository
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make github-run TARGET=test
        env:
          PROPTEST_RNG_SEED: 1
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: reports
          path: |
            target/nextest
            target/playwright
          retention-days: 14
