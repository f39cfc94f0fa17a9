"""Runs tests/suite on tables of small shell commands."""

import hashlib
import json
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]


class Runner(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.command = [ROOT / "tests/suite", "--table", self.work / "table", "--results", self.work]
        self.command += ["--record-file", self.work / "record", "--status-page", self.work / "page"]

    def add(self, name, command, tier="test", more="", seconds=1):
        with (self.work / "table").open("a") as table:
            table.write(f"[{name}]\ntier = '{tier}'\nproves = ''\nexpected_seconds = {seconds}\n")
            table.write(f"command = 'cd {self.work}; {command}'\n{more}\n")

    def run_suites(self, *arguments):
        return subprocess.run([*self.command, *arguments], capture_output=True, text=True, timeout=300, check=False)

    def status(self, suite):
        return json.loads((self.work / f"{suite}.json").read_text())["status"]

    def lines(self):
        return (self.work / "ran").read_text().split()

    def edit_result(self, suite, **values):
        stored = self.work / f"{suite}.json"
        stored.write_text(json.dumps(json.loads(stored.read_text()) | values))

    def record(self):
        """Returns the page's result column."""
        self.assertEqual(self.run_suites("--record").returncode, 0)
        return [line.split("|")[5].strip() for line in (self.work / "page").read_text().splitlines() if line.startswith("| `")]

    def test_failure_has_a_junit_case_with_the_end_of_its_log(self):
        self.add("bad", r'printf "the \033[1mcause"; exit 3')
        self.assertEqual((self.run_suites("bad").returncode, self.status("bad")), (1, "failed"))
        junit = ElementTree.parse(self.work / "bad.xml").getroot()
        self.assertEqual([junit.get(key) for key in ("tests", "failures", "skipped")], ["1", "1", "0"])
        self.assertIn("cause", junit.find("testcase/failure").text)

    def test_output_has_one_line_for_each_suite_then_the_end_of_the_failed_log_and_a_total(self):
        self.add("first", "seq 100; echo the cause; false")
        self.add("second", "echo skipped: no root; echo summary: seed 7; echo unrelated")
        lines = self.run_suites("--tier", "test", "--keep-going").stdout.splitlines()
        self.assertRegex(lines[0], r"^\[1/2\] first +failed +\d+ s  exited with 1$")
        self.assertRegex(lines[1], r"^\[2/2\] second +passed +\d+ s  seed 7; 1 skipped; the log has the reasons$")
        self.assertEqual((lines[-5:-3], lines[-1]), (["100", "the cause"], "1 passed, 1 failed, 0 skipped"))
        self.assertFalse({"1", "unrelated"} & set(lines))
        self.assertIn("\nunrelated\n", self.run_suites("--verbose", "second").stdout)

    def test_suite_is_stopped_at_its_limit_and_cleans_up(self):
        self.add("hangs", 'trap "touch cleaned" EXIT; sleep 600', more="minutes = 0.02")
        self.assertIn("exceeded its limit of 0.02 minutes", self.run_suites("hangs").stdout)
        self.assertTrue((self.work / "cleaned").exists())

    def test_skipped_suite_is_reported_and_is_run_again(self):
        self.add("optional", "echo optional >>ran; echo skipped: no hardware")
        for _ in range(2):
            self.assertEqual(self.run_suites("--resume", "optional").returncode, 0)
        self.assertEqual((self.status("optional"), self.lines()), ("skipped", ["optional"] * 2))

    def test_suite_never_probes_the_endpoint(self):
        self.add("only", "echo $KINDLING_NO_ENDPOINT_CHECK >ran")
        self.command = ["env", "-u", "KINDLING_NO_ENDPOINT_CHECK", *self.command]
        self.assertEqual((self.run_suites("only").returncode, self.lines()), (0, ["1"]))

    def test_failure_stops_the_run_unless_it_keeps_going(self):
        self.add("first", "false")
        self.add("second", "echo second >>ran")
        self.assertEqual(self.run_suites("--tier", "test").returncode, 1)
        self.assertFalse((self.work / "ran").exists())
        self.assertEqual(self.run_suites("--tier", "test", "--keep-going").returncode, 1)
        self.assertEqual(self.lines(), ["second"])

    def test_interrupted_run_resumes_unless_the_source_has_changed(self):
        self.add("first", "echo first >>ran")
        self.add("second", "[[ -e started ]] || { touch started; sleep 600; }; echo second >>ran")
        with subprocess.Popen([*self.command, "--tier", "test", "--resume"], stdout=subprocess.DEVNULL) as process:
            while not (self.work / "started").exists() and process.poll() is None:
                time.sleep(0.1)
            process.send_signal(signal.SIGINT)
            self.assertEqual(process.wait(60), 1)
        self.assertEqual(self.run_suites("--tier", "test", "--resume").returncode, 0)
        self.assertEqual(self.lines(), ["first", "second"])
        self.edit_result("first", source="another checkout")
        self.run_suites("--tier", "test", "--resume")
        self.assertEqual(self.lines(), ["first", "second", "first"])

    def test_tier_includes_the_faster_ones_but_never_soak(self):
        for tier in ("test", "ci", "release", "soak"):
            self.add(tier, f"echo {tier} >>ran", tier)
        for arguments, ran in (("ci", "test ci"), ("ci --only", "ci"), ("release", "test ci release"), ("soak", "soak")):
            self.assertEqual(self.run_suites("--tier", *arguments.split()).returncode, 0)
            self.assertEqual(self.lines(), ran.split())
            (self.work / "ran").unlink()

    def test_two_parallel_suites_run_at_once_after_the_others(self):
        for name, other in (("first", "second"), ("second", "first")):
            wait = f"timeout 30 sh -c \"until [ -e {other} ]; do sleep 0.1; done\""
            self.add(name, f"touch $SUITE; {wait}; echo {name} >>ran", more="parallel = true", seconds=120)
        self.add("third", "test -e ran; echo third >>ran", more="parallel = true", seconds=60)
        self.add("alone", "test ! -e first -a ! -e second -a -z \"$SUITE\"; echo alone >>ran", seconds=60)
        self.assertEqual(self.run_suites("--tier", "test").returncode, 0)
        self.assertEqual((self.lines()[0], sorted(self.lines()[1:])), ("alone", ["first", "second", "third"]))
        self.assertEqual(self.run_suites("--tier", "test", "--minutes").stdout, "4\n")

    def test_ha_suites_run_beside_a_small_one_but_never_beside_each_other(self):
        for name in ("first", "second"):
            command = f'mkdir ha; timeout 30 sh -c "until [ -e small ]; do sleep 0.1; done"; sleep 1; rmdir ha; echo {name} >>ran'
            self.add(name, command, more="parallel = true\nha = true", seconds=120)
        self.add("third", "touch small", more="parallel = true")
        self.assertEqual((self.run_suites("--tier", "test").returncode, self.lines()), (0, ["first", "second"]))
        self.assertEqual(self.run_suites("--tier", "test", "--minutes").stdout, "4\n")

    def test_result_names_the_binary(self):
        self.add("only", "true")
        self.command = ["env", "-u", "AGENT", f"KINDLING={self.work / 'table'}", *self.command]
        self.run_suites("only")
        binaries = json.loads((self.work / "only.json").read_text())["binaries"]
        self.assertEqual(binaries, {"KINDLING": hashlib.sha256((self.work / "table").read_bytes()).hexdigest()})

    def test_check_fails_if_a_tier_with_the_faster_ones_exceeds_its_budget(self):
        self.add("first", "true", seconds=600)
        self.add("second", "true", "ci", seconds=601)
        self.add("third", "true", "soak", seconds=100_000)
        errors = [line for line in self.run_suites("--check").stderr.splitlines() if "budget" in line]
        self.assertEqual(errors, ["the tier ci is expected to take 21 minutes, but its budget is 20; move a suite to a later tier"])

    def test_all_errors_of_a_table_are_reported(self):
        self.add("first", "true", "nightly")
        self.add("second", "true", more="timeout = 5")
        self.add("third", "true", seconds=0)
        result = self.run_suites("--list")
        self.assertEqual((result.returncode, len(result.stderr.splitlines())), (2, 3), result.stderr)

    def test_check_names_tests_that_no_suite_runs(self):
        self.add("only", "true")
        errors = self.run_suites("--check").stderr
        self.assertIn("test_upgrade.py: no suite runs the tests", errors)
        self.assertIn("tests/disk/update: no suite runs this test", errors)
        self.assertIn("page is outdated", errors)

    def test_status_shows_recorded_results_and_pending_omits_the_passed_suites(self):
        for name, command in (("good", "true"), ("bad", "exit 3"), ("optional", "echo skipped: no hardware"), ("new", "true")):
            self.add(name, f"echo {name} >>ran; {command}", "soak" if name == "new" else "release")
        self.run_suites("--keep-going", "good", "bad", "optional")
        for name in self.lines():
            self.edit_result(name, commit="abc")
        self.assertEqual(self.record(), ["passed on `abc`", "**failed**: exited with 3", "**untested**: no hardware", "pending"])
        self.edit_result("good", commit="def")
        self.assertEqual(self.record()[0], "passed on `def`")
        self.assertRegex((self.work / "page").read_text(), r"Tested version:\*\* [0-9.]+, commit `abc`\.")
        self.run_suites("--tier", "release", "new", "--pending", "--keep-going")
        self.assertEqual(self.lines()[3:], ["bad", "optional", "new"])
        self.assertEqual(self.run_suites("--pending", "good").returncode, 0)

    def assert_not_recorded(self, reason):
        files = [self.work / "page", self.work / "record"]
        before = [file.exists() and file.read_text() for file in files]
        result = self.run_suites("--record")
        self.assertEqual((result.returncode, [file.exists() and file.read_text() for file in files]), (2, before))
        self.assertIn(reason, result.stderr)

    def test_nothing_is_recorded_until_the_release_check_has_ended(self):
        self.add("first", "true")
        self.add("last", "true", "release")
        self.run_suites("first")
        self.edit_result("first", commit="abc")
        self.assert_not_recorded("last: it has not run")
        self.run_suites("--tier", "release", "--resume")
        self.edit_result("last", commit="abc")
        self.assertEqual(self.record(), ["passed on `abc`"] * 2)

    def test_status_accepts_only_a_complete_run_of_a_commit_and_of_the_current_command(self):
        self.add("only", "true")
        self.run_suites("only")
        self.edit_result("only", commit=None, source="another checkout")
        self.assert_not_recorded("uncommitted changes")
        self.edit_result("only", commit="abc", status="interrupted")
        self.assert_not_recorded("interrupted")
        self.edit_result("only", status="passed")
        self.assertEqual(self.record(), ["passed on `abc`"])
        self.edit_result("only", status="failed", finished="2000-01-01T00:00:00Z")
        self.assert_not_recorded("a later result")
        (self.work / "table").unlink()
        self.add("only", "true; true")
        self.assert_not_recorded("its command has changed")
        self.assertEqual(self.run_suites("--list", "--pending").stdout.split()[0], "only")

    def test_untested_suite_still_runs_and_its_failure_cannot_be_hidden(self):
        self.add("large", "exit 3")
        self.assertEqual(self.run_suites("--untested", " ", "large").returncode, 2)
        self.assertEqual(self.run_suites("--untested", "too few CPUs", "large").returncode, 0)
        self.edit_result("large", commit="abc")
        self.assertEqual(self.record(), ["**untested**: too few CPUs"])
        self.assertEqual(self.run_suites("--tier", "test", "--pending").returncode, 1)
        self.edit_result("large", commit="abc")
        self.assertEqual(self.record(), ["**failed**: exited with 3"])
        self.assertIn("has a result for large", self.run_suites("--untested", "too few CPUs", "large").stderr)
        self.assertIn("**failed**", (self.work / "page").read_text())


unittest.main()
