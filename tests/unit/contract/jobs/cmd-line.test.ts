import { expect, it } from 'vitest';

import { commandLineOf } from '#agent/sandbox/appcontainer/command-line.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { cmdRefusal, shardCommandOf } from '#contract/jobs/shard-command.ts';

const specOf = (run: string[], shards: object, os = 'windows'): JobSpec =>
  JobSpec.parse({ version: 1, name: 'j', run, shards, constraints: { os } });
const commandOf = (run: string[], x: string) => shardCommandOf(specOf(run, { grid: { x: [x] } }), 0, null);

/** What cmd.exe parses: the text between the outer quotes, after one pass of expansion. */
function parsed(run: string[], x: string): string {
  const { argv, env, refusal } = commandOf(run, x);
  expect(refusal).toBeUndefined();
  const text = /\/c "(.*)"$/.exec(commandLineOf(argv))?.[1] ?? '';
  return text.replaceAll(/%(CORPGRID_\w+)%/g, (_, name: string) => env[name] ?? '');
}

it.each([
  [['cmd', '/c', 'type "a b.txt"'], 'cmd /d /v:off /c "type "a b.txt""'],
  [['C:\\Windows\\CMD.EXE', '/v:on', '/C', 'dir C:\\'], 'C:\\Windows\\CMD.EXE /d /v:on /C "dir C:\\"'],
  [['cmd', '/c', 'my tool.exe', 'a b', '>', 'out'], 'cmd /d /v:off /s /c ""my tool.exe" "a b" > out"'],
  [['cmd', '/c', 'tool', 'say "a&b"', ''], 'cmd /d /v:off /s /c "tool "say ""a&b""" """'],
  [['cmd', '/q/cecho "a"'], 'cmd /d /v:off /q/c "echo "a""'],
  [['notcmd', '/c', 'a "b"'], 'notcmd /c "a \\"b\\""'],
])('%j starts as %s', (argv, line) => expect(commandLineOf(argv)).toBe(line));

it.each([
  ['tool {x}', 'Zoë-1.txt', 'tool Zoë-1.txt'],
  ['tool {x}', '', 'tool ""'],
  ['tool {x} & tool "{x}"', '%PATH% !a! ^ & b', 'tool "%PATH% !a! ^ & b" & tool "%PATH% !a! ^ & b"'],
  ['tool out\\{x}.txt>{x}.log', 'a b', 'tool "out\\a b.txt">"a b.log"'],
  ['tool "my dir"\\{x}', 'a,b', 'tool "my dir\\a,b"'],
  ['set N={x}&& tool', 'a&b', 'set "N=a&b"&& tool'],
  ['echo {x} "{x}" > {x}', '(a&b)', 'echo ^(a^&b^) "(a&b)" > "(a&b)"'],
  ['if 1==2 (echo {x}) else (tool {x})', 'a) b', 'if 1==2 (echo a^) b) else (tool "a) b")'],
  ['tool echo {x}', 'a b', 'tool echo "a b"'],
  ['echo {x}>out & echo 1>out', '2', 'echo ^2>out & echo 1>out'],
  ['echo a,{x}>>out.csv', '1', 'echo a,^1>>out.csv'],
  ['echo {x}>out', 'part 2', 'echo part ^2>out'],
  ['type {x} | sort\n', 'a (1).txt', 'type "a (1).txt" | sort'],
  ['tool {x} {other}', 'C:\\', 'tool C:\\ {other}'],
])('in `%s` the value %j stays data', (script, value, expected) => expect(parsed(['cmd', '/c', script], value)).toBe(expected));

it('a value stays one argument among several words, and of a batch file', () => {
  expect(parsed(['cmd', '/c', 'tool', '{x}', 'to {x}', '&&', 'echo', '{x}'], 'a&b')).toBe('tool "a&b" "to a&b" && echo a^&b');
  expect(parsed(['./tools/go.BAT', '{x}', '(b)', '', 'c'], 'a=b c')).toBe('.\\tools\\go.BAT "a=b c" "(b)" "" c');
});

it('a value adds no quote or space to the words', () => {
  for (const run of [
    ['go.bat', '{x}'],
    ['cmd', '/c', 'type', '{x}'],
  ])
    expect(commandOf(run, 'a b').argv.join('')).not.toMatch(/[" ]/);
});

it.each(['a"b', 'a\nb', 'a\rb', 'a\x1ab', 'a b\\', 'a'.repeat(4000)])('the value %j is refused', (value) => {
  for (const run of [
    ['cmd', '/c', 'tool {x} {x}'],
    ['cmd', '/c', 'tool "{x}" {x}'],
    ['cmd', '/c', 'tool', '{x}', '{x}'],
    ['go.cmd', '{x}', '{x}'],
  ])
    expect(commandOf(run, value).refusal).toContain('cmd.exe');
});

it.each([
  ['go.bat', '{x}'],
  ['cmd', '/c', 'go.bat {x}'],
  ['cmd', '/c', 'call go {x}'],
  ['cmd', '/c', 'echo {x}|sort'],
  ['cmd', '/c', 'for %i in (1) do tool {x}'],
  ['cmd', '/c', 'cmd /c "tool {x}"'],
  ['cmd', '/v:on', '/c', 'tool {x}'],
])('%s %s may be parsed twice, and takes no special character', (...run) => {
  for (const value of ['5%', 'a!', '^', 'R&D', '|', '<', '>']) expect(commandOf(run, value).refusal).toContain('%!^&|<>');
  expect(commandOf(run, 'a b').refusal).toBeUndefined();
});

it('text with several lines is refused, because cmd.exe would run only the first', () => {
  expect(cmdRefusal(specOf(['cmd', '/c', 'echo a\necho b'], { count: 1 }), null)).toContain('only one line');
});

it('each value of a grid is checked, if the command uses it', () => {
  const grid = { x: ['a', 'b c', 'd"e'], y: ['"', 1] };
  expect(cmdRefusal(specOf(['go.bat', '{x}'], { grid }), null)).toContain('"d\\"e"');
  expect(cmdRefusal(specOf(['go.bat', '{shard}'], { grid }), null)).toBeNull();
});

it.each(['linux', 'any'])('a job for %s keeps a script that is called job.cmd', (os) => {
  const { argv, refusal } = shardCommandOf(specOf(['./job.cmd', '{x}'], { grid: { x: ['"'] } }, os), 0, null);
  expect([argv, refusal]).toEqual([['./job.cmd', '"'], undefined]);
});
