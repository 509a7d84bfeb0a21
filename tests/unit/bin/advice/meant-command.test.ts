import type { Command } from 'commander';
import { describe, expect, it } from 'vitest';

import { OTHER_WORDS } from '#bin/advice/meant-command.ts';
import { createProgram } from '#bin/program.ts';

/** What a command line prints that ends before its action. */
async function outputOf(line: string): Promise<string> {
  const words = line.split(' ');
  const program = await createProgram(words[0]);
  let output = '';
  function record(command: Command): void {
    command.configureOutput({ writeErr: (text) => (output += text), writeOut: (text) => (output += text) });
    command.commands.forEach(record);
  }
  record(program);
  await expect(program.parseAsync(words, { from: 'user' })).rejects.toMatchObject({ name: 'CommanderError' });
  return output;
}

describe('a near miss of a command', () => {
  it.each([
    ['status', 'jobs'],
    ['ps --json', 'jobs --json'],
    ['models show smol --json', 'models list --json'],
    ['log 1a2b3c4d', 'logs 1a2b3c4d'],
    ['log 1a2b3c4d -f', 'logs 1a2b3c4d -f'],
    ['jobs cancel 1a2b3c4d', 'cancel 1a2b3c4d'],
    ['job kill nightly', 'cancel nightly'],
    ['cancel job nightly', 'cancel nightly'],
    ['jobs show nightly', 'jobs nightly'],
    ['get nodes', 'devices'],
    ['devices drain ada', 'drain ada'],
    ['models delete tiny', 'models rm tiny'],
    ['rm model tiny', 'models rm tiny'],
    ['pull hf:a/b', 'models pull hf:a/b'],
    ['sbatch job.sh', 'submit job.sh'],
    ['job.yaml', 'submit job.yaml'],
    ['status --key cg_secret', 'jobs --key …'],
  ])('%s gets the line: %s', async (typed, meant) => {
    expect((await outputOf(typed)).split('\n')[1]).toBe(`  did you mean: corpgrid ${meant}`);
  });

  it('keeps the suggestion for a misspelt name, and never turns the deletion of a device into that of a job', async () => {
    expect(await outputOf('jbos')).toContain('(Did you mean jobs?)');
    expect(await outputOf('devices delete ada')).not.toContain('did you mean');
  });

  it('leads only to commands that exist', async () => {
    const names = (await createProgram()).commands.map((command) => command.name());
    expect([...names, '--version']).toEqual(expect.arrayContaining(Object.keys(OTHER_WORDS).map((words) => words.split(' ')[0])));
  });
});

it('advises quotes for a pattern that the shell has expanded', async () => {
  expect(await outputOf('batches run --model m --each a.txt b.txt c.txt')).toContain('put quotes around a pattern of --each');
});

it('begins the help with the everyday commands, and that of run with its examples', async () => {
  expect(await outputOf('--help')).toMatch(/^Everyday commands:\n( {2}\w.*\n){5}\nExample.*\n {2}corpgrid run /);
  expect(await outputOf('run --help')).toMatch(/^Examples:\n {2}corpgrid run /);
});
