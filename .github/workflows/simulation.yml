name: Simulation

on:
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:

permissions:
  contents: read

jobs:
  campaign:
    runs-on: ubuntu-24.04
    # The build comes before the campaign, and failed plans are shrunk after its time is up.
    timeout-minutes: 240
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: cargo simulate campaign --minutes 120 --out target/findings
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v7
        with:
          name: failed-plans
          path: target/findings
