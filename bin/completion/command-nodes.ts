import type { Command, Option } from 'commander';

/** What may follow a command on the command line. */
export interface CommandNode {
  /** The full name of the command, such as `corpgrid keys create`. */
  readonly path: string;
  readonly subcommands: readonly { readonly name: string; readonly description: string }[];
  /** The values of its arguments, where they are a fixed set. */
  readonly choices: readonly string[];
  readonly options: readonly Option[];
}

/** One node for each command and alias of the tree. Hidden commands and options are left out. */
export function commandNodes(command: Command, path = command.name()): CommandNode[] {
  const help = command.createHelp();
  const visible = help.visibleCommands(command).filter((each) => command.commands.includes(each));
  const children = visible.flatMap((child) => [child.name(), ...child.aliases()].map((name) => ({ name, child })));
  // `corpgrid keys --json` runs `corpgrid keys list --json`. Commander has no getter for the default subcommand.
  const fallback = command.commands.filter((each) => each.name() === Reflect.get(command, '_defaultCommandName'));
  const options = [command, ...fallback].flatMap((each) => help.visibleOptions(each));
  const node = {
    path,
    subcommands: children.map(({ name, child }) => ({ name, description: child.summary() || child.description() })),
    choices: command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []),
    options: [...new Map(options.map((option) => [option.flags, option])).values()],
  };
  return [node, ...children.flatMap(({ name, child }) => commandNodes(child, `${path} ${name}`))];
}
