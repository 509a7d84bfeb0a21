import type { Argument, Command, Option } from 'commander';

import { ROOT } from '#bin/commands/settings.ts';
import { createProgram } from '#bin/program.ts';

import { escapeText, table } from './markdown.ts';

export async function cliPage(): Promise<readonly string[]> {
  const program = await createProgram();
  const overview = subcommandsOf(program).map((command) => [
    `[\`${command.name()}\`](#${pathOf(command).replaceAll(' ', '-')})`,
    escapeText(command.summary() || command.description()),
  ]);
  return [
    '# Command line',
    'In a clone, `corpgrid` is `npm run corpgrid --`; `CLONE` below stands for its folder. `corpgrid COMMAND --help` prints the same text. ' +
      'See also the [environment variables](configuration.md).',
    'Exit codes: 0 success, 1 the work failed, 2 wrong usage or bad input, 3 the grid is unreachable, 130 interrupted.',
    table(['command', 'purpose'], overview),
    ...subcommandsOf(program).flatMap(sectionsOf),
  ].map((block) => block.replaceAll(ROOT, 'CLONE'));
}

function subcommandsOf(command: Command): readonly Command[] {
  return command.commands.filter((each) => command.createHelp().visibleCommands(command).includes(each));
}

function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`;
}

function sectionsOf(command: Command): readonly string[] {
  const row = (term: string, { description, defaultValue }: Argument | Option): string[] => [
    `\`${term}\``,
    escapeText(description),
    defaultOf(defaultValue),
  ];
  const rows = [
    ...command.registeredArguments.filter((each) => each.description !== '').map((each) => row(each.name(), each)),
    ...command.options.filter((each) => !each.hidden).map((each) => row(each.flags, each)),
  ];
  const aliases = command.aliases().map((alias) => `\`${alias}\``);
  const description = escapeText(command.description()).replace(/^./, (first) => first.toUpperCase());
  return [
    `${command.parent?.parent === null ? '##' : '###'} ${pathOf(command)}`,
    `\`${pathOf(command)} ${command.usage()}\`${aliases.length === 0 ? '' : ` (alias: ${aliases.join(', ')})`}`,
    ...(description === '' ? [] : [description.replace(/\.?$/, '.')]),
    ...(rows.length === 0 ? [] : [table(['argument or option', 'meaning', 'default'], rows)]),
    ...subcommandsOf(command).flatMap(sectionsOf),
  ];
}

function defaultOf(value: unknown): string {
  return typeof value === 'string' || typeof value === 'number' ? `\`${value}\`` : '';
}
