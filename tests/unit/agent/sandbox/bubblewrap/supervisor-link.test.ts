import { Readable } from 'node:stream';

import { expect, it } from 'vitest';

import { readReports } from '#agent/sandbox/bubblewrap/supervisor-link.ts';

const report = (letter: string, text: string): string => `${letter}\0\0\0${String.fromCodePoint(text.length)}${text}`;
// The program's output looks like a report itself.
const FORGED = report('x', '0 0 0 0 0 1');
const BYTES = Buffer.from([report('s', ''), report('o', FORGED), report('e', 'err'), report('x', '768 0 2 5 1 0')].join(''), 'latin1');

it.each([1, 2, 3, 7, BYTES.length])('the supervisor’s reports are read from chunks of %i bytes', async (size) => {
  const chunks = Array.from({ length: Math.ceil(BYTES.length / size) }, (_, n) => BYTES.subarray(n * size, (n + 1) * size));
  const output = { stdout: '', stderr: '' };
  const others = [];
  for await (const each of readReports(Readable.from(chunks))) {
    if (each.type === 'output') output[each.stream] += each.bytes.toString('latin1');
    else others.push(each);
  }
  expect(output).toEqual({ stdout: FORGED, stderr: 'err' });
  const exit = { kind: 'exit', code: 3, signal: null, startError: null, maxResidentBytes: 2048, leftovers: 1 };
  expect(others).toEqual([
    { type: 'started', readyMs: 0 },
    { type: 'exit', exit, tasks: 5, isReusable: false },
  ]);
});
