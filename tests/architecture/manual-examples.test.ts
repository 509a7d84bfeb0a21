import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import type { Command } from 'commander';
import { expect, it } from 'vitest';

import { prefixOf } from '#bin/commands/jobs/way-back.ts';
import { createProgram } from '#bin/program.ts';
import { jobOfFlags } from '#sdk/client/run-flags/job-of-flags.ts';

/** The CLI's parser accepts the examples of the manual, and those of `run` make a valid job. No example is executed. */

const ROOT = path.resolve(import.meta.dirname, '../..');
const BLOCK = /^ *```(sh|console|)\n([^]*?)^ *```$|^ *```\w+\n[^]*?^ *```$/gm;
const PROMPTED = /(?<=^ *[\w-]*\$ ).*/gm;
/** A comment, a redirection with its target, a separator, or a word. */
const TOKEN = /#.*|\d?[<>]+&? *\S+|[\n|&;()]|(?:'[^']*'|"(?:\\.|[^"\\])*"|[^\s|&;()<>'"])+/g;
/** Only the CLI of a joined machine has this command. */
const OF_MACHINES = 'uninstall';

/** The arguments of each `corpgrid` command in a shell script. Variables are not expanded. */
function callsIn(script: string): string[][] {
  const commands: string[][] = [[]];
  for (const token of script.match(TOKEN) ?? []) {
    if (/^[\n|&;()]/.test(token)) commands.push([]);
    else if (!/^(#|\d?[<>])/.test(token)) commands.at(-1)?.push(token.replaceAll(/'([^']*)'|"((?:\\.|[^"\\])*)"/g, '$1$2'));
  }
  return commands.flatMap((words) => {
    const [program = '', ...args] = words.slice(words.findIndex((word) => !/^(\w+=|sudo$)/.test(word)));
    return path.basename(program) === 'corpgrid' ? [args] : [];
  });
}

function examplesOf(markdown: string): string[][] {
  return [...markdown.replaceAll('\\\n', '').matchAll(BLOCK)].flatMap(([, language, text = '']) =>
    callsIn(language === 'sh' ? text : (text.match(PROMPTED) ?? []).join('\n')),
  );
}

function removeActions(command: Command): void {
  command.configureOutput({ writeErr: () => {} }).exitOverride();
  command.action(() => {});
  for (const inner of command.commands) removeActions(inner);
}

async function parse(args: string[]): Promise<void> {
  const program = await createProgram(args[0]);
  removeActions(program);
  const named = (name: string) => program.commands.find((command) => command.name() === name);
  named('run')?.action((command, flags) => void jobOfFlags(command, { ...flags, out: prefixOf(flags) }));
  named('service')
    ?.commands.find((command) => command.name() === 'install')
    ?.action((role, options) => parse([role === 'coordinator' ? 'up' : role, ...options]));
  await program.parseAsync(args, { from: 'user' });
}

it('the CLI accepts every example of the manual and the README', async () => {
  const examples = globSync(['README.md', 'docs/**/*.md'], { cwd: ROOT }).flatMap((page) =>
    examplesOf(readFileSync(path.join(ROOT, page), 'utf8')).map((args) => ({ page, args })),
  );
  const refused: string[] = [];
  for (const { page, args } of examples) {
    if (args[0] !== OF_MACHINES) await parse(args).catch((error) => refused.push(`${page}: corpgrid ${args.join(' ')}: ${error.message}`));
  }
  expect(examples.length).toBeGreaterThan(120);
  expect(refused).toEqual([]);
});

it.each([
  ['corpgrid status', /status/],
  ['corpgrid schedules start nightly', /start/],
  ['corpgrid retry JOB --quorum 2', /unknown option/],
  ['corpgrid pools add office', /missing required argument/],
  ['corpgrid service install coordinator --slots 2', /unknown option/],
  ['corpgrid run --memory 8 -- true', /not a size/],
  ["corpgrid run --allow-host '*' -- true", /host/],
])('the check refuses %s', async (line, message) => {
  await expect(parse(callsIn(line).flat())).rejects.toThrow(message);
});

it('finds commands behind prompts, pipes and variables, but not in output or comments', () => {
  const script = "```sh\nA=1 corpgrid run \\\n -- sh -c 'a | b' > out # corpgrid up\n```\n";
  const transcript = '```console\ndesk-1$ echo x | corpgrid secrets set "A"\ncorpgrid jobs\n```\n';
  expect(examplesOf(script + transcript)).toEqual([
    ['run', '--', 'sh', '-c', 'a | b'],
    ['secrets', 'set', 'A'],
  ]);
});
