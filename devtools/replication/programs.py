"""Ordinary programs whose replicas have equal states, although most return different bytes.

Each is a job queue. ``process`` stands for what differs between real processes: the hash seed, and the version of Python, which
is 3.14 if it is odd and otherwise 3.11.
"""

import json
import math
import pickle
import struct
from functools import reduce
from operator import add
from random import Random


class PlainJson:
    def __init__(self, process):
        self.process, self.is_new_python = process, process % 2 == 1
        self.jobs = []

    @property
    def data(self):
        return [job["name"].encode() for job in self.jobs]

    def apply(self, command):
        self.jobs.append({"state": "queued", "name": command.decode()})
        return self.result()

    def result(self):
        return json.dumps(self.jobs).encode()

    def snapshot(self):
        return json.dumps(self.jobs).encode()

    def restore(self, snapshot):
        self.jobs = json.loads(snapshot)


class ExceptionText(PlainJson):
    def result(self):
        raise PermissionError(f"refused by process {self.process}")


class Packed(PlainJson):
    def result(self):
        return struct.pack("<Qd", len(self.jobs), len(self.jobs) / 3)


class Text(PlainJson):
    def result(self):
        return f"[büro] {len(self.jobs)} jobs.".encode()


class PickledRecords(PlainJson):
    """After a restore, equal strings are no longer one object."""

    def result(self):
        return pickle.dumps(self.jobs)

    def snapshot(self):
        return pickle.dumps(self.jobs)

    def restore(self, snapshot):
        self.jobs = pickle.loads(snapshot)


class SortedSnapshot(PlainJson):
    def snapshot(self):
        return json.dumps(self.jobs, sort_keys=True).encode()


class SetOrder(PlainJson):
    def result(self):
        names = [job["name"] for job in self.jobs]
        Random(self.process).shuffle(names)
        return json.dumps(names).encode()


class PickledNumber(PlainJson):
    def result(self):
        return pickle.dumps(len(self.jobs), protocol=5 if self.is_new_python else 4)


class FloatSum(PlainJson):
    def result(self):
        costs = [0.1] * 10 * len(self.jobs)
        return repr(math.fsum(costs) if self.is_new_python else reduce(add, costs)).encode()


class JsonErrorText(PlainJson):
    def result(self):
        return b"Illegal trailing comma before end of array" if self.is_new_python else b"Expecting value"


STABLE = (PlainJson, ExceptionText, Packed, Text)
VARYING = (PickledRecords, SortedSnapshot, SetOrder, PickledNumber, FloatSum, JsonErrorText)
PROGRAMS = STABLE + VARYING
