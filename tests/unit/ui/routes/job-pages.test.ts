import { execFileSync } from 'node:child_process';

import { describe, expect, it } from 'vitest';

import type { HistoryEntry } from '#contract/api/live.ts';
import type { LogEntry } from '#contract/api/shard-reports.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { flagValues } from '#sdk/client/run-flags/flag-labels.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';

import { timelineOf } from '../../../../ui/src/charts/job-timeline.ts';
import { LogBuffer } from '../../../../ui/src/routes/job/logs/log-buffer.ts';
import { MAX_TEXT_BYTES, previewOf } from '../../../../ui/src/routes/job/outputs/preview.ts';
import { runsOf, shardPageAt } from '../../../../ui/src/routes/job/shard-pages.ts';
import { FORM_LABELS } from '../../../../ui/src/routes/jobs/new/field-names.ts';
import { cliArguments, emptyForm, requestOf } from '../../../../ui/src/routes/jobs/new/job-form.ts';

describe('the submit form', () => {
  const script = 'echo "it\'s $(date)" `id` \\\n  {file} > *.out';
  const form = { ...emptyForm(), script, name: '-n ~', source: 'each' as const, each: 'a b/*', env: 'A=$HOME\n\n B=!x', maxParallel: ' 2' };

  it('shows a CLI line that a shell splits into the typed values', () => {
    const words = execFileSync('sh', ['-c', `printf '%s\\0' ${cliArguments(requestOf(form, false))}`], { encoding: 'utf8' }).split('\0');
    // prettier-ignore
    expect(words).toEqual([
      'run', '--name=-n ~', '--each', 'a b/*', '--no-workdir', '--env', 'A=$HOME', '--env', 'B=!x', '--max-parallel', '2', '--', 'sh', '-c', script, '',
    ]);
  });

  it('gets advice that names its fields, and leaves values and other flags as they are', () => {
    const words = ['--output', '*.a --cpus', '--lifetime', '1 h'];
    expect(flagValues(words, FORM_LABELS)).toBe("`*.a --cpus` under “Output files”, --lifetime '1 h'");
    expect(flagValues(words, undefined)).toBe("--output '*.a --cpus' --lifetime '1 h'");
  });

  it('gets errors that name its fields', () => {
    expect(() => jobOfFlags(['true'], { gpus: '0', gpuType: 'a100' }, FORM_LABELS)).toThrow(
      expect.objectContaining({
        path: '--gpus',
        message: '“GPU size” and “GPU type” need at least one GPU',
        fix: 'leave them out, or give `1` under “GPUs per shard”',
      }),
    );
  });

  it('leaves empty fields and unselected shard sources out of the job', () => {
    const { command, flags } = requestOf({ ...emptyForm(), script: './bin/train --fast', each: '*', gpus: '1' }, true);
    expect(jobOfFlags(command, flags).written).toEqual({
      version: 1,
      name: 'train',
      run: command,
      workdir: '.',
      resources: { gpu: { count: 1 } },
    });
  });

  it('turns the package fields into the job’s environment', () => {
    const request = requestOf({ ...emptyForm(), script: 'true', conda: ' python=3.12, numpy>=2,<3', pip: 'requests', npm: ' ' }, false);
    expect(cliArguments(request)).toContain(`--conda 'python=3.12, numpy>=2,<3' --pip requests --`);
    expect(jobOfFlags(request.command, request.flags).written).toMatchObject({
      environment: { conda: ['python=3.12', 'numpy>=2,<3'], pip: ['requests'] },
    });
  });
});

describe('the log buffer', () => {
  function linesOf(...entries: (Partial<LogEntry> & { data: string | Buffer })[]): string[] {
    const buffer = new LogBuffer();
    const base = { shard: 0, attempt: 1, device: 'dev-a', stream: 'stdout', offset: 0 } as const;
    for (const { data, ...entry } of entries) buffer.add({ ...base, ...entry, base64: Buffer.from(data).toString('base64') });
    return buffer.lines;
  }

  it('gives the same lines wherever the bytes are cut', () => {
    const bytes = Buffer.from('Zürich €\r\n\n\x1b[31mred\x1b[0m\n10%\r20%\rdone\nbell\x07\u202e\nopen');
    for (let at = 0; at < bytes.length; at++) {
      const lines = linesOf({ data: bytes.subarray(0, at) }, { data: bytes.subarray(at), offset: at });
      expect(lines, `cut at ${at}`).toEqual(['Zürich €', '', 'red', 'done', 'bell\ufffd\ufffd', 'open']);
    }
  });

  it('keeps the lines of two streams apart, and marks omitted bytes and later attempts', () => {
    expect(
      linesOf(
        { data: 'a' },
        { data: 'x\n', stream: 'stderr' },
        { data: 'b', offset: 1 },
        { data: 'c\n', offset: 2050 },
        { data: 'd', attempt: 2 },
      ),
    ).toEqual(['ab', 'x', '2 KiB omitted', 'c', 'another attempt, on dev-a', 'd']);
  });

  it('continues a very long line in further rows', () => {
    const lines = linesOf({ data: 'a'.repeat(2_500) }, { data: `${'a'.repeat(2_000)}\n`, offset: 2_500 });
    expect(lines.map(({ length }) => length)).toEqual([2_000, 2_000, 500]);
  });

  it('shows binary data as one note, and text with colours or NUL separators as text', () => {
    const pixels = Buffer.from(Array.from({ length: 4_096 }, (_, n) => (n * 37) % 256));
    expect(linesOf({ data: 'head' }, { data: pixels, offset: 4 }, { data: 'tail', offset: 4_100 })).toEqual([
      'head',
      '4 KiB of binary data',
      'tail',
    ]);
    expect(linesOf({ data: '\x1b[31ma\x1b[0m\0'.repeat(50) })).toEqual(['a\ufffd'.repeat(50)]);
  });

  it('searches literally and in any letter case', () => {
    const buffer = new LogBuffer();
    buffer.add({ shard: 0, attempt: 1, device: 'a', stream: 'stdout', offset: 0, base64: btoa('F(x.y)\nf(xzy)\nf(X.Y)') });
    expect(buffer.search('f(x.y')).toEqual([0, 2]);
  });
});

describe('previews', () => {
  const preview = (name: string | null, text: string, size = text.length) => previewOf(name, Buffer.from(text, 'latin1'), size);

  it('choose an image by its bytes, and never SVG', () => {
    expect(preview('a.txt', '\x89PNG\r\n\x1a\n\0')).toEqual({ kind: 'image', type: 'image/png' });
    expect(preview('a.png', '<svg onload="x()"/>').kind).toBe('text');
    expect(preview('a.png', '\x89PNG\r\n\x1a\n\0', 1e9).kind).toBe('binary');
  });

  it('indent JSON without changing numbers or strings', () => {
    const text = '{\n  "a": [\n    1.10,\n    12345678901234567890\n  ],\n  "b, \\" {": {}\n}';
    expect(preview(null, '{"a":[1.10, 12345678901234567890],"b, \\" {":{}}\n')).toEqual({ kind: 'text', text, isCut: false });
  });

  it('show CSV as a table, and prose with commas as text', () => {
    expect(preview('a.csv', 'a;b\n1;"x;y"\n')).toMatchObject({ kind: 'table', rows: [['a', 'b'], ['1', 'x;y']] }); // prettier-ignore
    expect(preview(null, 'a,b\n1,2\n3,4\n').kind).toBe('table');
    expect(preview(null, 'Hello, world\nok\nbye\n').kind).toBe('text');
    expect(preview(null, 'x'.repeat(MAX_TEXT_BYTES + 1))).toMatchObject({ kind: 'text', isCut: true });
  });
});

it('pages through all shards, or through the failed ones', () => {
  const states = Uint8Array.from({ length: 55 }, (_, n) => (n % 2 === 0 ? SHARD_STATES.indexOf('failed') : 0));
  expect(shardPageAt(states, 54, false)).toEqual({ shards: [50, 51, 52, 53, 54], start: 50, total: 55, previous: 25, next: null });
  expect(shardPageAt(states, 49, true)).toEqual({ shards: [50, 52, 54], start: 25, total: 28, previous: 0, next: null });
  expect(shardPageAt(new Uint8Array(3), 1, true).shards).toEqual([]);
  expect(runsOf([1, 2, 5])).toEqual([{ from: 1, limit: 2 }, { from: 5, limit: 1 }]); // prettier-ignore
});

it('pairs events into attempts, and puts concurrent ones on separate tracks', () => {
  const event = (at: number, shard: number, name: string): HistoryEntry => ({
    at,
    shard,
    event: name,
    device: 'a',
    deviceName: 'ada',
    reason: null,
  });
  const events = [event(0, 1, 'leased'), event(20, 0, 'voted'), event(50, 1, 'failed'), event(50, 1, 'leased')].toReversed();
  expect(timelineOf(events, 100)?.lanes).toMatchObject([
    {
      tracks: 2,
      bars: [
        { shard: 1, kind: 'bad', from: 0, to: 0.5, track: 0 },
        { shard: 0, kind: 'good', from: 0, to: 0.2, track: 1, milliseconds: null },
        { shard: 1, kind: 'working', from: 0.5, to: 1, track: 0 },
      ],
    },
  ]);
});

it('the form sends plain words without a shell to systems that may lack one', () => {
  const commandOf = (script: string, os: string) => requestOf({ ...emptyForm(), script, os }, false).command;
  expect(commandOf(`python a.py 'b c' {file}`, 'any')).toEqual(['python', 'a.py', 'b c', '{file}']);
  for (const script of ['a | b', 'A=1 b', 'a\nb', `a'b'`, 'a *']) expect(commandOf(script, 'any')).toEqual(['sh', '-c', script]);
  expect(commandOf('true', '')).toEqual(['sh', '-c', 'true']);
  expect(commandOf('dir > a', 'windows')).toEqual(['cmd', '/c', 'dir > a']);
});
