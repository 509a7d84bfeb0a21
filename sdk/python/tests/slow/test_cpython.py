"""CPython's own tests of the Executor interface, from the file of Debian's libpython3.11-testsuite that CORPGRID_CPYTHON_TESTS names.

These cannot apply:
- test_interpreter_shutdown, test_submit_after_interpreter_shutdown and test_hang_gh83386 import the executor's class from
  `concurrent.futures` in a new interpreter. test_executor.py tests the exit of a program.
- FailingInitializerMixin expects a private attribute, and an executor that stays broken.
- The classes for threads and processes test the internals of those executors.
- WaitTests expects calls to start within fixed times.
"""

import functools
import importlib.util
import os
import sys
import time
from collections.abc import Callable
from typing import Any

import cloudpickle
import pytest

import corpgrid

spec = importlib.util.spec_from_file_location("cpython_tests", os.environ["CORPGRID_CPYTHON_TESTS"])
assert spec
assert spec.loader
cpython: Any = importlib.util.module_from_spec(spec)
sys.modules[spec.name] = cpython
spec.loader.exec_module(cpython)
# The workers get its functions, and not the module, which imports CPython's test support.
cloudpickle.register_pickle_by_value(cpython)
cpython.__file__ = cpython.__spec__ = None

EXECUTOR = functools.partial(corpgrid.Executor, cpus=0.2, memory="256M")


class OnGrid(cpython.ExecutorMixin):  # type: ignore[misc]
    executor_type = staticmethod(EXECUTOR)

    def setUp(self) -> None:
        super().setUp()
        # The first call may wait for the environment to be built, which the timeouts of the tests do not allow for.
        self.executor.submit(time.sleep, 0).result()


class TestExecutor(OnGrid, cpython.ExecutorTest, cpython.BaseTestCase):  # type: ignore[misc]
    @pytest.fixture(autouse=True)
    def objects_as_results(self, request: pytest.FixtureRequest, trust_devices: Callable[[], None]) -> None:
        if request.node.name == "test_free_reference":
            trust_devices()
            self.executor_kwargs = {"pickle_results": True}

    @pytest.fixture(autouse=True)
    def only_the_started_worker(self, request: pytest.FixtureRequest) -> None:
        """The test's 5 s do not allow for the start of further sandboxes, which have a low priority."""
        if request.node.name == "test_map_timeout":
            self.worker_count = 1


class TestShutdown(OnGrid, cpython.ExecutorShutdownTest, cpython.BaseTestCase):  # type: ignore[misc]
    test_interpreter_shutdown = test_submit_after_interpreter_shutdown = test_hang_gh83386 = None


class TestInitializer(cpython.InitializerMixin, OnGrid, cpython.BaseTestCase):  # type: ignore[misc]
    pass


class TestAsCompleted(OnGrid, cpython.AsCompletedTests, cpython.BaseTestCase):  # type: ignore[misc]
    pass
