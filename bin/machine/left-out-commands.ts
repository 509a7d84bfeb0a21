import type { Command } from 'commander';

import type { CommandModule } from '#bin/program.ts';
import { leftOut } from '#runtime/release/left-out.ts';

/** Hidden placeholders for the commands that this package lacks. Each fails with an error that says where it is available. */
export function leftOutCommands(names: string): CommandModule {
  function add(program: Command): void {
    for (const name of names.split(' ')) {
      program
        .command(name, { hidden: true })
        .helpOption(false)
        .allowUnknownOption()
        .allowExcessArguments()
        .action(() => Promise.reject(leftOut()));
    }
  }
  return [names, () => Promise.resolve(add)];
}
