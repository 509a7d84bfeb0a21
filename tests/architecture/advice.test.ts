import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { commandNodes } from '#bin/completion/command-nodes.ts';
import { createProgram } from '#bin/program.ts';

/** Every command and flag that a message recommends exists. */

const ROOT = path.resolve(import.meta.dirname, '../..');
const SOURCES = [
  '{actors,agent,bin,contract,coordinator,gateway,runtime,sdk,store}/**/*.ts',
  'sdk/python/src/**/*.py',
  'ui/src/**/*.{ts,svelte}',
];
const lines = globSync(SOURCES, { cwd: ROOT }).flatMap((file) =>
  readFileSync(path.join(ROOT, file), 'utf8')
    .split('\n')
    .map((text, n) => ({ text, where: `${file}:${n + 1}` })),
);

const nodes = new Map(commandNodes(await createProgram()).map((node) => [node.path, node]));
/** Only the CLI of a joined machine has these. */
const OF_MACHINES = ['uninstall', 'join', '--updates', '--no-service'];
/** Labels of signatures and file formats. */
const NOT_COMMANDS = /^corpgrid (generation|attempt|tls|secrets'|export|watch|encryption)/;
/** Flags of uv, pip, Node, tar and Snakemake. */
const OF_OTHER_PROGRAMS = ['--script', '--cert', '--import', '--group', '--corpgrid-conda'];
const FLAG = /(?<![\w-])--[a-z][a-z-]*/g;

/** What does not exist in a command line that starts with `corpgrid`. */
function unknownWords(line: string): string[] {
  const [, first = '', second = ''] = /^corpgrid ([a-z]+)(?: ([a-z][a-z-]*)(?=$| [A-Z$<-]| hf:))?/.exec(line) ?? [];
  const parent = nodes.get(`corpgrid ${first}`);
  if (parent === undefined) return OF_MACHINES.includes(first) ? [] : [first];
  const node = second === '' || parent.subcommands.length === 0 ? parent : nodes.get(`corpgrid ${first} ${second}`);
  if (node === undefined) return [second];
  const flags = line.split(/ -- |OPTIONS-- /)[0]?.match(FLAG) ?? [];
  return flags.filter((flag) => !node.options.some(({ long }) => long === flag));
}

it('finds a command, a subcommand and a flag that do not exist', () => {
  const wrong = ['corpgrid status', 'corpgrid models delete NAME', 'corpgrid retry ID --quorum 2', 'corpgrid run --cpus 2 -- make --jobs'];
  expect(wrong.map(unknownWords)).toEqual([['status'], ['delete'], ['--quorum'], []]);
});

it('recommends only commands that exist, each with its own flags', () => {
  const commands = lines.flatMap(({ text, where }) => {
    const plain = text.replaceAll('${CLI}', 'corpgrid').replaceAll(/\$\{[^{}]*\}/g, 'X');
    const found = plain.matchAll(/(?<=^ *|[`'"(>]|: +)corpgrid [a-z](?:(?!corpgrid )[^`;)<\\])*/g);
    return Array.from(found, ([line]) => ({ line, where })).filter(({ line }) => !NOT_COMMANDS.test(line));
  });
  expect(commands.length).toBeGreaterThan(250);
  expect(commands.flatMap(({ line, where }) => unknownWords(line).map((word) => `${where}: ${word}`))).toEqual([]);
});

it('recommends only flags that some command has', () => {
  const known = new Set([
    ...OF_MACHINES,
    ...OF_OTHER_PROGRAMS,
    ...[...nodes.values()].flatMap(({ options }) => options.map(({ long }) => long)),
  ]);
  const recommended = lines.flatMap(({ text, where }) =>
    Array.from(text.matchAll(/\b(?:with|without|give|add|use|or|and|out|as|append|raise|in) \\?`?(--[a-z][a-z-]*)/gi), ([, flag]) => ({
      flag,
      where,
    })),
  );
  expect(recommended.length).toBeGreaterThan(150);
  expect(recommended.filter(({ flag }) => !known.has(flag))).toEqual([]);
});
