import { execFileSync } from 'node:child_process';

import { beforeAll, describe, expect, it } from 'vitest';

import { type CommandNode, commandNodes } from '#bin/completion/command-nodes.ts';
import { SCRIPTS } from '#bin/completion/scripts.ts';
import { createProgram } from '#bin/program.ts';

let nodes: CommandNode[];
beforeAll(async () => {
  nodes = commandNodes(await createProgram());
});

/** What the registered function offers for the last word of each line. */
function complete(...lines: string[]): string[][] {
  const calls = lines.map((line) => {
    const words = line.split(' ');
    const array = words.map((word) => `'${word}'`).join(' ');
    return `COMP_WORDS=(${array}); COMP_CWORD=${words.length - 1}; $handler; echo "\${COMPREPLY[*]-}"`;
  });
  const input = [SCRIPTS.bash(nodes), 'read -r _ _ _ _ handler _ < <(complete -p corpgrid)', ...calls].join('\n');
  const output = execFileSync('bash', ['--norc', '-eu'], { input, encoding: 'utf8' });
  return output
    .split('\n')
    .slice(0, -1)
    .map((line) => line.split(' ').filter(Boolean));
}

describe('completion in bash', () => {
  it.each([
    ['corpgrid dev', ['devices']],
    ['corpgrid keys cr', ['create']],
    ['corpgrid keys create --ro', ['--role']],
    ['corpgrid keys --js', ['--json']],
    ['corpgrid completion ', ['bash', 'zsh', 'fish', 'powershell']],
    ['corpgrid agent --name pause --slo', ['--slots']],
    ['corpgrid agent --name = pause --slo', ['--slots']],
    ['corpgrid agent --dedicated pause --fo', ['--for']],
    ['corpgrid agent --state ', []],
    ['corpgrid submit ', []],
    ['corpgrid run -- wc --', []],
  ])('completes "%s" to %j', (line, expected) => {
    expect(complete(line)).toEqual([expected]);
  });

  it('offers every option of every command', () => {
    const expected = nodes.map(({ options }) => options.flatMap(({ long }) => long ?? []));
    expect(complete(...nodes.map(({ path }) => `${path} --`))).toEqual(expected);
  });
});

it('no word of the command tree needs quoting in a script', () => {
  const words = nodes.flatMap(({ path, choices, options }) => [...path.split(' '), ...choices, ...options.map(({ long }) => long ?? '-')]);
  expect(words.filter((word) => !/^[\w-]+$/.test(word))).toEqual([]);
});
