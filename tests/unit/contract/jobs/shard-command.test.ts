import { execFileSync, spawnSync } from 'node:child_process';
import { readdir } from 'node:fs/promises';

import { describe, expect, it } from 'vitest';

import { indexAt, indexCount, IndexRanges } from '#contract/jobs/index-ranges.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { mayReadVariables } from '#contract/jobs/spec/kind-rules.ts';
import { placeholderNames, shardCommandOf } from '#contract/jobs/shard-command.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const OBJECT = { sha256: '0'.repeat(64), size: 1 };
const job = (fields: Record<string, unknown>): JobSpec => JobSpec.parse({ version: 1, name: 'test', shards: { count: 1 }, ...fields });
const table = (fields: Record<string, unknown>) => ({ table: { object: OBJECT, count: 3, ...fields } });

describe.skipIf(process.platform === 'win32')('a value in shell text', () => {
  const VALUE = `a  b; touch hacked $(touch hacked) \`touch hacked\` "'\\ * $HOME {v}\nEOF\n-n`;
  const commandOf = (shell: string, script: string, value: string) =>
    shardCommandOf(job({ run: ['env', shell, '-ec', script], shards: table({ columns: ['v'] }) }), 0, { values: [value] });

  const SCRIPTS: readonly [script: string, expected: string][] = [
    [`printf '<%s>' {v}`, `<${VALUE}>`],
    [`printf '<%s>' x{v}y "x{v}y" 'x{v}y'`, `<x${VALUE}y>`.repeat(3)],
    [`printf '<%s>' "$(printf '<%s>' {v} "{v}")"`, `<<${VALUE}><${VALUE}>>`],
    ['printf \'<%s>\' "`printf %s {v}`"', `<${VALUE}>`],
    [`# it's a comment\nprintf '<%s>' "it's" \\' {v}`, `<it's><'><${VALUE}>`],
    [`cat <<EOF\n'{v}' "{v}"\nEOF\nprintf '<%s>' {v}`, `'${VALUE}' "${VALUE}"\n<${VALUE}>`],
    [`cat <<-'EOF'\n\t$x \\ \`{v}\`\n\tEOF`, `$x \\ \`${VALUE}\`\n`],
    [`v=own; printf '<%s>' \${v} \\{v} '{print $1}'`, '<own><{v}><{print $1}>'],
    [`case a in a) printf '<%s>' {v};; esac; (printf '<%s>' '{v}')`, `<${VALUE}>`.repeat(2)],
    [`sh -c 'printf "<%s>" {v} "{v}"'; /bin/sh -e -c 'printf "<%s>" '{v} && echo`, `${`<${VALUE}>`.repeat(3)}\n`],
    [`x=own; echo 1 | xargs bash -o pipefail -c "printf '<%s>' $x \\"\\$0\\" $(echo 2) '{v}' {v}"`, `<own><1><2><${VALUE}><${VALUE}>`],
    [`printf '<%s>' "$(sh -c "sh -c 'printf %s {v}'")"`, `<${VALUE}>`],
    [`sh -c 'printf "<%s>" "$1"' name {v}`, `<${VALUE}>`],
  ];

  it.each(['sh', 'bash'].flatMap((shell) => SCRIPTS.map(([script, expected]) => ({ shell, script, expected }))))(
    'stays data in $shell: $script',
    async ({ shell, script, expected }) => {
      const cwd = await temporaryFolder('shell');
      const { argv, env } = commandOf(shell, script, VALUE);
      expect(execFileSync('/usr/bin/env', argv, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })).toBe(expected);
      expect(await readdir(cwd)).toEqual([]);
    },
  );

  it.each([
    ['echo $(( ({v} + 1) * 2 )) {v}', '22 010'],
    ['echo $[{v} + 1]', '11'],
    ['[[ {v} -gt 9 && ( 11 -ge "{v}" ) && {v} == 010 ]] && echo yes', 'yes'],
    ['a=({0..20}); echo "${a[{v}]}" ${a[a[1] + {v}]} ${a[@]:{v}:1}', '10 11 10'],
    ['s=abcdefghijklm; echo ${s:{v}} "${s:${#x}:{v}}" ${x:-{v}}', 'klm abcdefghij 010'],
    ['a[{v}]={v}; echo ${!a[@]} ${a[@]}', '10 010'],
  ])('works in arithmetic only as a decimal integer, because bash would evaluate anything else: %s', async (script, expected) => {
    const cwd = await temporaryFolder('shell');
    const run = (value: string) => {
      const { argv, env } = commandOf('bash', script, value);
      return spawnSync('/usr/bin/env', argv, { cwd, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
    };
    expect(run('x[$(touch hacked)]').status).not.toBe(0);
    expect(await readdir(cwd)).toEqual([]);
    expect(run('010').stdout).toBe(`${expected}\n`);
  });

  it('stays text in what only resembles arithmetic', () => {
    const script = 'declare -A m; m[{v}]=1; echo ${m[{v}]} ${!m[@]} a[{v}]; [[ $(echo -ne {v}) =~ ^[[:alpha:]]+$ ]] && echo -ne {v}';
    const { argv, env } = commandOf('bash', script, 'key');
    expect(execFileSync('/usr/bin/env', argv, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })).toBe('1 key a[key]\nkey');
  });
});

it('fills in a file, in arguments, variables and output patterns', () => {
  const spec = job({
    run: ['convert', '{file}', '{stem}.png', '{name}', '{shard}/{shards}'],
    env: { IN: '{name}' },
    outputs: ['{stem}.*'],
    shards: table({ placeFiles: true }),
  });
  expect(shardCommandOf(spec, 2, { path: '-in/a [1].tar.gz' })).toEqual({
    argv: ['convert', './-in/a [1].tar.gz', 'a [1].tar.png', 'a [1].tar.gz', '2/3'],
    env: {
      IN: 'a [1].tar.gz',
      CORPGRID_SHARD: '2',
      CORPGRID_SHARDS: '3',
      CORPGRID_FILE: './-in/a [1].tar.gz',
      CORPGRID_DIR: './-in',
      CORPGRID_NAME: 'a [1].tar.gz',
      CORPGRID_STEM: 'a [1].tar',
    },
    outputs: ['a \\[1\\].tar.*'],
  });
});

it('finds columns whatever their letter case, and gives each its own variable', () => {
  const spec = job({
    run: ['echo', '{rate}', '{Unit Price}', '{a-b}', '{a_b}'],
    shards: table({ columns: ['Rate', 'Unit Price', 'a-b', 'a_b'] }),
  });
  const { argv, env } = shardCommandOf(spec, 0, { values: ['3.10', '007', '{rate}', ''] });
  expect(argv).toEqual(['echo', '3.10', '007', '{rate}', '']);
  expect(env).toMatchObject({
    CORPGRID_PARAM_RATE: '3.10',
    CORPGRID_PARAM_UNIT_PRICE: '007',
    CORPGRID_PARAM_A_B: '{rate}',
    CORPGRID_PARAM_A_B_: '',
  });
});

it('leaves unknown placeholders as they were typed', () => {
  const spec = job({ run: ['awk', '{print}', '{idnex}', '{index}', '${HOME}', '{}', '{a: 1}'], shards: { array: '5' } });
  expect(placeholderNames(spec)).toEqual(['shard', 'shards', 'index']);
  expect(shardCommandOf(spec, 0, null).argv).toEqual(['awk', '{print}', '{idnex}', '5', '${HOME}', '{}', '{a: 1}']);
});

it('expands index ranges with steps and padding', () => {
  const text = '0-2, 15,20-40:10,008-010';
  expect(Array.from({ length: indexCount(text) }, (_, n) => indexAt(text, n)).join()).toBe('0,1,2,15,20,30,40,008,009,010');
  const problems = ['9-0', '1-5:0', 'a', '', '0-1000000'].map((bad) => IndexRanges.safeParse(bad).error?.issues[0]?.message);
  expect(problems).toEqual(
    ['ends before', 'step', 'not an index', 'not an index', 'the limit is 1000000'].map((part) => expect.stringContaining(part)),
  );
});

it('gives `run` the defaults of real programs, and keeps those of a module', () => {
  expect(job({ run: 'true', limits: { memoryMiB: 100 } })).toMatchObject({
    kind: 'process',
    quorum: 1,
    maxFailures: 1,
    limits: { memoryMiB: 100, timeoutSeconds: 86_400, outputMiB: 4096 },
  });
  const released = job({ kind: 'process', module: OBJECT });
  expect(released).toMatchObject({ quorum: 2, maxFailures: 5, limits: { memoryMiB: 256, timeoutSeconds: 300, outputMiB: 64 } });
  const newer = [{ env: { A: 'b' } }, { checkpoint: {} }, { limits: { outputMiB: 2048 } }].map((more) =>
    job({ kind: 'process', module: OBJECT, ...more }),
  );
  expect([released, ...newer].map(mayReadVariables)).toEqual([false, true, true, true]);
});

it('knows the modules whose values come in variables', () => {
  const forms = [{ array: '1-3' }, table({ columns: ['v'] }), table({})];
  expect(forms.map((shards) => mayReadVariables(job({ kind: 'process', module: OBJECT, shards })))).toEqual([true, true, false]);
});

it.each([
  ['module', { kind: 'process' }],
  ['run', { run: 'true', module: OBJECT }],
  ['run', { run: 'true', kind: 'wasm' }],
  ['env', { kind: 'wasm', module: OBJECT, env: { A: 'b' } }],
  ['outputs', { run: 'true', outputs: ['../x'] }],
  ['limits', { kind: 'wasm', module: OBJECT, limits: { outputMiB: 2048 } }],
  [undefined, { run: 'true', retryOf: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e91' }],
])('refuses a spec at %s: %j', (field, fields) => {
  const { error } = JobSpec.safeParse({ version: 1, name: 'test', shards: { count: 1 }, ...fields });
  expect(error?.issues.map(({ path }) => path[0])).toContain(field);
});
