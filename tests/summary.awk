# Sums up the logs of `tests/run`, and exits with 1 unless every test has passed or, outside CI, lacks its tool.
#
# expected: the number of tests that `cargo test` ignores, less the postponed ones. strict: set in CI.

BEGIN { while ((getline < "tests/allowed-skips") > 0) allowed[$1] }
FNR == 1 { test = ""; failed_here = 0 }
/^test result:/ { passed += $4; failed += $6; failed_here += $6; test = "" }
/^---- .* stdout ----$/ { test = $2; failures[test] = "" }
test != "" && sub(/.*cannot run here: /, "") { skips[test] = $0; delete failures[test]; skipped++; test = "" }
test != "" && failures[test] == "" && panicked { failures[test] = substr($0, 1, 300) }
{ panicked = / panicked at / }
match($0, /AGAIN .*/) { print "repeated: " substr($0, RSTART + 6) }
/^cargo test failed$/ && !failed_here { print "failed: a test binary ended without a result, see " FILENAME; broken = 1 }

END {
  for (test in skips) {
    is_failure = strict && !(test in allowed)
    print (is_failure ? "must not be skipped in CI: " : "skipped: ") test ": " skips[test]
    broken = broken || is_failure
  }
  for (test in failures) print "failed: " test ": " failures[test]
  if (postponed) print "left for --nightly: " postponed ", see tests/nightly-only"
  # `cargo test` runs all other tests, so this shows that the two commands together run every test once.
  if (passed + failed != expected) { print "failed: " passed + failed " tests ran, but `cargo test` leaves " expected; broken = 1 }
  if (!expected) { print "failed: no ignored test has such a name; `cargo test NAME` runs the others"; broken = 1 }
  printf "\n%d passed, %d failed, %d skipped\n", passed, failed - skipped, skipped
  exit broken || failed > skipped
}
