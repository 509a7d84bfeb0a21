import { Argument, type Command } from 'commander';

import { commandNodes } from '#bin/completion/command-nodes.ts';
import { SCRIPTS } from '#bin/completion/scripts.ts';

/** @param wholeProgram creates the tree of all commands; `program` has only this one when it runs */
export function completionCommand(program: Command, wholeProgram: () => Promise<Command>): void {
  program
    .command('completion')
    .addArgument(new Argument('<shell>', 'bash, zsh, fish or powershell').choices(Object.keys(SCRIPTS)))
    .summary('print a completion script for a shell')
    .description('print a completion script for a shell; in bash, load it with `eval "$(corpgrid completion bash)"`')
    .action(async (shell: keyof typeof SCRIPTS) => {
      process.stdout.write(`${SCRIPTS[shell](commandNodes(await wholeProgram()))}\n`);
    });
}
