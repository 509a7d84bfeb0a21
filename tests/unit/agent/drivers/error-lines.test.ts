import { spawnSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { errorLines } from '#agent/drivers/error-lines.ts';

it.each([
  ['throw new Error("no column")', ['Error: no column']],
  ['require("fs").readFileSync("/gone")', [expect.stringMatching(/^Error: ENOENT: no such file/)]],
  ['throw new Error("failed", { cause: new Error("refused") })', ['Error: failed', '[cause]: Error: refused']],
])('finds the error of Node after %s', (script, expected) => {
  const { stderr } = spawnSync(process.execPath, ['-e', `console.error("loading");\n${script}`], { encoding: 'utf8', env: {} });
  expect(errorLines(stderr)).toEqual(expected);
});

it.each([
  [
    'Python',
    'Traceback (most recent call last):\n  File "a.py", line 3, in <module>\n    row["price"]\n    ~~~^^^^^^^^^\nKeyError: \'price\'\n',
    ["KeyError: 'price'"],
  ],
  [
    'Java',
    'Exception in thread "main" java.lang.Error: failed\r\n\tat A.main(A.java:3)\r\nCaused by: java.io.IOException: gone\r\n\tat A.f(A.java:9)\r\n\t... 1 more\r\n',
    ['Exception in thread "main" java.lang.Error: failed', 'Caused by: java.io.IOException: gone'],
  ],
  [
    'Go',
    'panic: no column\n\ngoroutine 1 [running]:\nmain.f(...)\n\t/a.go:4\nmain.main()\n\t/a.go:8 +0x25\nexit status 2\n',
    ['panic: no column'],
  ],
  [
    'Rust',
    "\nthread 'main' (71) panicked at a.rs:2:5:\nno column\nstack backtrace:\n   0: a::main\n      at ./a.rs:2:5\nnote: run with `RUST_BACKTRACE=full`\n",
    ["thread 'main' panicked at a.rs:2:5:", 'no column'],
  ],
  ['R', 'Error in g() : no column\nCalls: f -> g\nExecution halted\n', ['Error in g() : no column']],
  ['a program without a trace', 'one\ntwo\nthree', ['one', 'two', 'three']],
  ['a program that has survived an error', `panic: caught\n${'row\n'.repeat(30)}disk full\n`, ['row', 'row', 'disk full']],
])('finds the error of %s', (_language, stderr, expected) => {
  expect(errorLines(`loading\n${stderr}`)).toEqual(expected);
});
