import type { Command } from 'commander';

import { MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';

import { type LocalOptions, meansSystemAgent, USUAL_FOLDERS } from './find-local-agent.ts';
import { withSettings } from '../setting-options.ts';
import { pauseAgent, resumeAgent } from './pause-commands.ts';
import { askSystemAgent } from './system-agent.ts';

/**
 * The commands with which a machine's user controls its agent. They work through the state folder, because the agent has no listening
 * socket: `pause.json`, `limits.json`, and the empty files in `requests/` are all that they write for a running agent.
 */
export function localCommands(agent: Command): void {
  // `corpgrid agent --state DIR pause` names the folder too.
  agent.hook('preSubcommand', (_, command) => {
    if (agent.getOptionValueSource('state') === 'cli') command.setOptionValue('state', agent.getOptionValue('state'));
  });
  const local = (name: string, about: string): Command =>
    agent
      .command(name)
      .description(about)
      .option('--state <dir>', `state folder of the agent (default: ${USUAL_FOLDERS.join(' or ')}, whichever has a running agent)`)
      .option('--json', 'print one JSON document');
  local('pause', 'pause the agent now; its work moves to other devices')
    .option('--for <time>', 'such as 30m, 2h or 1d (default: until `corpgrid agent resume`)')
    .action(onAgent(pauseAgent));
  local('resume', 'resume a paused agent').action(onAgent(resumeAgent));
  local('status', 'show what this machine does for the grid and why, its limits, its disk use and what it has contributed').action(
    onAgent(async (options) => (await import('./control-agent.ts')).showStatus(options)),
  );
  withSettings(
    local('set', 'limit what the grid takes of this machine, at once and permanently; without options, show the limits'),
    MACHINE_SETTINGS,
  ).action(onAgent(async (options) => (await import('./control-agent.ts')).setLimits(options)));
  local('clean', 'delete the cached job files, environments and models that no running work uses').action(
    onAgent(async (options) => (await import('./control-agent.ts')).cleanCaches(options)),
  );
}

/** The agent of a system package belongs to another user, so its control socket runs the command. */
function onAgent<Options extends LocalOptions>(
  run: (options: Options) => Promise<void>,
): (options: Options, command: Command) => Promise<void> {
  return async (options, command) => ((await meansSystemAgent(options)) ? askSystemAgent(command.name(), options) : run(options));
}
