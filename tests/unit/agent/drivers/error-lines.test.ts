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
  [
    'gcc',
    'x.c: In function ‘f’:\nx.c:1:9: error: ‘x’ undeclared\n    1 | return x;\n      |        ^\nx.c:1:9: note: reported only once\nx.c: In function ‘g’:\nx.c:2:9: warning: unused\n    2 | int u;\n      |     ^\n',
    ['x.c:1:9: error: ‘x’ undeclared'],
  ],
  [
    'clang below make',
    'x.c:1:10: fatal error: no.h not found\n#include <no.h>\n         ^~~~~~\n1 error generated.\nmake[1]: *** [Makefile:2: x.o] Error 1\nmake: *** [Makefile:9: all] Error 2\n',
    ['x.c:1:10: fatal error: no.h not found', '1 error generated.', 'make: *** [Makefile:9: all] Error 2'],
  ],
  [
    'the linker',
    "/usr/bin/ld: l.o: in function `main':\nl.c:(.text+0xa): undefined reference to `q'\ncollect2: error: ld returned 1 exit status\n",
    ["l.c:(.text+0xa): undefined reference to `q'", 'collect2: error: ld returned 1 exit status'],
  ],
  [
    'javac',
    'A.java:1: error: cannot find symbol\nreturn x;\n       ^\n  symbol:   variable x\n  location: class A\n1 error\n',
    ['A.java:1: error: cannot find symbol', 'symbol:   variable x', '1 error'],
  ],
  [
    'rustc',
    'error[E0425]: cannot find value `x`\n --> a.rs:1:9\n  |\n1 | let a = x;\n  |         ^ not found\n\nerror: aborting due to 1 previous error\n',
    ['error[E0425]: cannot find value `x`', '--> a.rs:1:9', 'error: aborting due to 1 previous error'],
  ],
  [
    'CMake',
    'CMake Error at CMakeLists.txt:4 (foo):\n  Unknown CMake command "foo".\n\nCall Stack:\n  a.cmake:1\n\n-- Configuring incomplete\n',
    ['CMake Error at CMakeLists.txt:4 (foo):', 'Unknown CMake command "foo".', '-- Configuring incomplete'],
  ],
  [
    'nested calls of make',
    'cp: no file a\nmake[2]: *** [Makefile:2: a] Error 1\nmake[1]: *** [Makefile:5: b] Error 2\nmake: *** [Makefile:9: all] Error 2\n',
    ['loading', 'cp: no file a', 'make: *** [Makefile:9: all] Error 2'],
  ],
  ['a program without a trace', 'one\ntwo\nthree', ['one', 'two', 'three']],
  ['a program that has survived an error', `panic: caught\n${'row\n'.repeat(30)}disk full\n`, ['row', 'row', 'disk full']],
])('finds the error of %s', (_language, stderr, expected) => {
  expect(errorLines(`loading\n${stderr}`)).toEqual(expected);
});
