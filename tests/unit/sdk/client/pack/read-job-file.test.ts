import { describe, expect, it } from 'vitest';

import { shardCommandOf } from '#contract/jobs/shard-command.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { buildModule } from '#tests/support/module-builder.ts';
import { folderWith, packIn, refusalOf } from '#tests/support/packed-jobs.ts';

const HEAD = 'version: 1\nname: job\n';
const TYPED = ['3.10', '007', '1.0', '1e-7', '12345678901234567890', '0x10', 'True', 'null', '.5', '+1', '-0', '12'];

async function pack(text: string | Uint8Array): Promise<PackedJob> {
  return packIn(await folderWith({ 'a.wasm': buildModule() }), text);
}

describe('values in a job file', () => {
  it('reach the program as typed in run, args, env and grid', async () => {
    const list = `[${TYPED.join(', ')}]`;
    expect((await pack(`${HEAD}run: ${list}`)).spec.run).toEqual(TYPED);
    const { spec } = await pack(`${HEAD}module: a.wasm\nargs: ${list}\nmerge: { args: ${list} }`);
    expect([spec.args, spec.merge?.args]).toEqual([TYPED, TYPED]);
    const env = TYPED.map((value, n) => `  V${n}: ${value}\n`).join('');
    const packed = (await pack(`${HEAD}run: env\nenv:\n${env}`)).spec.env ?? {};
    expect(TYPED.map((_, n) => packed[`V${n}`])).toEqual(TYPED);
    const grid = (await pack(`version: 1\njobs:\n  a: { run: [echo, '{v}'], shards: { grid: { v: ${list} } } }`)).spec;
    expect(TYPED.map((_, shard) => shardCommandOf(grid, shard, null).argv[1])).toEqual(TYPED);
  });

  it('stay numbers elsewhere, also behind an alias that is used for both', async () => {
    const { spec } = await pack(`${HEAD}shards: { count: &n 010 }\nrun: [seq, *n]\nlimits: { memoryMiB: 0x100 }`);
    expect(spec).toMatchObject({ shards: { count: 10 }, run: ['seq', '010'], limits: { memoryMiB: 256 } });
  });

  it('keep the padding of an index', async () => {
    expect((await pack(`${HEAD}run: echo {index}\nshards: { array: 007 }`)).spec.shards).toEqual({ array: '007' });
  });
});

describe('aliases', () => {
  it('may use one anchor 120 times, and merge it', async () => {
    const jobs = Array.from({ length: 60 }, (_, n) => `  j${n}: { <<: *job, limits: *limits, needs: [*first], name: *first }\n`).join('');
    const text = `version: 1\njobs:\n  &first a: &job { run: [echo, 1.0], workdir: false, limits: &limits { memoryMiB: 64 } }\n${jobs}`;
    expect((await pack(text)).spec).toMatchObject({ name: 'a', run: ['echo', '1.0'], limits: { memoryMiB: 64 } });
  });

  const nested = (level: (below: string) => string): string =>
    ['l0: &l0 { a: x }', ...Array.from({ length: 30 }, (_, n) => `l${n + 1}: &l${n + 1} ${level(`*l${n}`)}`)].join('\n');
  it.each([
    ['nested lists', nested((below) => `[${below}, ${below}, ${below}]`)],
    ['nested merges', nested((below) => `{ <<: [${below}, ${below}, ${below}] }`)],
    ['a long text used often', `a: &a ${'x'.repeat(100_000)}\nb: [${'*a, '.repeat(100)}]`],
    ['a cycle', 'a: &a [*a]'],
  ])('are refused as a bomb of %s', async (_name, text) => {
    expect((await refusalOf(pack(text))).message).toMatch(/^line \d+ of .* has an alias that makes the file too large/);
  });
});

describe('a job file', () => {
  it('may be UTF-16 with CR line ends', async () => {
    const utf16 = await pack(Buffer.from('\ufeffversion: 1\rname: Zürich\rrun: |\r  echo a\r  echo b\r', 'utf16le'));
    expect(utf16).toMatchObject({ spec: { name: 'Zürich', run: 'echo a\necho b\n' }, warnings: [] });
  });

  it('cannot put a line break on the terminal with its name', async () => {
    expect((await pack('version: 1\nname: |\n  two\n  lines\nrun: date')).spec.name).toBe('two lines');
  });

  it.each([
    [/^line 4 of .*job\.yaml is not valid YAML or JSON: Tabs/, `${HEAD}shards:\n\tcount: 1`],
    [/^line 4 of .* has the alias \*\.png without an anchor/, `${HEAD}run: date\noutputs: *.png`],
    [/^line 3 of .* has a no-break space/, `${HEAD}run:\u00a0date\nworkdir: false`],
    [/^line 3 of .* has typographic quotes/, `${HEAD}run: [echo, “a b”]`],
    [/is a Markdown code block$/, `\`\`\`yaml\n${HEAD}run: date\n\`\`\`\n`],
    [/^expected 1 without quotes$/, 'version: "1"\nname: a\nrun: date'],
    [/job\.yaml is empty$/, '# nothing\n'],
  ])('is refused with %s', async (message, text) => {
    expect((await refusalOf(pack(text))).message).toMatch(message);
  });

  it('keeps typographic quotes inside a value', async () => {
    const { spec, warnings } = await pack(`${HEAD}run: [echo, '“a b”', it’s]`);
    expect([spec.run, warnings]).toEqual([['echo', '“a b”', 'it’s'], []]);
  });

  it('keeps braces that are no placeholder', async () => {
    const { spec, warnings } = await pack(`${HEAD}run: [awk, '{print}', '{ print $1 }', '\${HOME}', '{INDEX}']\nshards: { array: 3-4 }`);
    expect(warnings).toEqual([]);
    expect(shardCommandOf(spec, 0, null).argv).toEqual(['awk', '{print}', '{ print $1 }', '${HOME}', '3']);
  });
});
