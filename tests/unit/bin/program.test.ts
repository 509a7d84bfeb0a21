import { Command } from 'commander';
import { describe, expect, it } from 'vitest';

import { COMMANDS, createProgram } from '#bin/program.ts';

const namesOf = (program: Command): string[] => program.commands.map((command) => command.name());

describe('the command table', () => {
  it('lists the commands that each module adds', async () => {
    for (const [names, load] of Object.values(COMMANDS).flat()) {
      const program = new Command();
      (await load(COMMANDS))(program);
      expect(names.split(' ')).toEqual(expect.arrayContaining(namesOf(program)));
    }
  });

  it('loads one module for a command, and all of them for the help or an unknown word', async () => {
    expect(namesOf(await createProgram('up'))).toEqual(['up']);
    const all = namesOf(await createProgram());
    expect(all).toEqual(expect.arrayContaining(['up', 'jobs', 'objects']));
    for (const first of ['--help', 'help', 'jbos', '']) expect(namesOf(await createProgram(first))).toEqual(all);
  });
});
