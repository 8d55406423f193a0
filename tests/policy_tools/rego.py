"""Evaluates a policy's data.quorate.deny against a plan. Fails if anything is denied."""

import pathlib
import sys

import opa_eval

policy, plan = sys.argv[1:]
evaluation = opa_eval.OpaEval(policy, query="data.quorate.deny")
denied = evaluation.evaluate_parsed(pathlib.Path(plan).read_text())
print(denied)
sys.exit(bool(denied))
