import { type Command, Option } from 'commander';

import { RUNNABLE_KINDS } from '#contract/jobs/requirements.ts';

import { localCommands } from './local-commands.ts';
import type { AgentOptions } from './run-agent.ts';
import { STATE_FOLDER } from '../settings.ts';
import { sandboxOption } from './sandbox-option.ts';

export function agentCommand(program: Command): void {
  const agent = program
    .command('agent')
    .enablePositionalOptions()
    .description('run an agent that offers this machine to a grid, until it is stopped')
    .option('--url <url>', 'URL of the grid, or comma-separated URLs of its coordinators (or CORPGRID_URL); saved after the first start')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate (or CORPGRID_PIN); saved after the first start, and `none` removes it')
    .option('--token <token>', 'enrolment token (or CORPGRID_TOKEN); needed at the first start only')
    .option('--name <name>', 'display name of this machine (default: its host name)')
    .option('--state <dir>', 'folder for the device key, votes and cache', STATE_FOLDER)
    .option('--slots <n>', 'concurrent attempts; 0 serves models only (default: number of cores)')
    .option('--jobs <kinds>', `comma-separated job kinds to accept: ${RUNNABLE_KINDS.join(', ')} (default: all that this machine supports)`)
    .addOption(sandboxOption('`own` runs commands without namespaces, in a pool of a single tenant; for disposable Linux containers'))
    .option('--site <name>', 'site of this machine (or CORPGRID_SITE), for jobs with site constraints')
    .option('--allow-host <host...>', 'hosts that jobs may ask for, as HOST[:PORT], *.DOMAIN or * for any (default: none); Linux only')
    .option('--share <folder...>', 'folders that jobs may mount read-only, as NAME=/PATH[:TENANT,…] (default tenant: default); Linux only')
    .option('--software <dir...>', 'folders that the commands of all tenants may read at their own paths, such as /opt/solver; Linux only')
    .option(
      '--peers <[ip:]port>',
      'serve cached data to other devices on this TCP port, such as 7071, if an admin allows it for their pool',
    )
    .option('--peers-address <ip:port>', 'address at which other devices reach that port, if it is forwarded')
    .option('--models <path...>', 'GGUF model files, or folders of them, to serve', [])
    .option('--gpu <which>', 'GPUs that models may use: auto, off, or indices from `corpgrid doctor`, such as 0,2', 'auto')
    .option('--native-kernels', 'accept CUDA and Metal kernels, which unlike WGSL are not memory-safe; needs the system’s sandbox')
    .option('--llama-server <path>', 'run models with this llama-server instead of the built-in engine')
    .option(
      '--upstream <url...>',
      'base URLs (ending in /v1) of OpenAI-compatible servers whose models to offer; API key in CORPGRID_UPSTREAM_KEY',
      [],
    )
    .option('--memory <size>', 'main memory that jobs and models may be given, such as 12G (default: all of it)')
    .option('--models-disk <gib>', 'disk space for model files downloaded from the grid; 0 disables downloads', '20')
    .option('--bundles-disk <gib>', 'disk space for cached working directories and shared inputs of jobs', '10')
    .option('--environments-disk <gib>', 'disk space for cached environments, container images and a builder’s installed packages', '20')
    .option('--context-size <n>', 'context size of the --models files, in tokens (default: up to 65536, as fits this machine)')
    .option('--sequences <n>', 'concurrent generations per model (default: 4, or fewer if they do not fit; an upstream decides itself)')
    .option(
      '--threads <n>',
      'CPU threads per model (default: all cores but one, at most 8); reduced while other work runs or the machine is in use',
    )
    .option('--new-key', 'replace the device key before connecting; earlier receipts stay valid')
    .option('--while-in-use', 'accept work even while the machine is in use (default: its user has priority)')
    .option(
      '--owner-any <choice>',
      'allow or forbid jobs with `constraints.owner: any` while the machine is in use; saved as by `agent set` (default: allow, and forbid after a join line)',
    )
    .option('--dedicated', 'this machine is a server for the grid: as --while-in-use, and models run at normal instead of low priority')
    .option('--idle-exit <duration>', 'end after this long without work, such as 5m (default: 5m with the token of a temporary device)')
    .option('--lifetime <duration>', 'end within this time, such as 4h, and take only work that is likely to fit')
    .option('--check', 'enrol if necessary, connect once without accepting work, and exit')
    .option('--tied', 'stop when standard input closes, that is, when the parent process exits')
    .addOption(new Option('--local-agent', '`up` has started this agent').hideHelp())
    .addOption(new Option('--sandbox-fallback', '`up` allows the grade "own" if Landlock works').hideHelp())
    .addOption(new Option('--sandbox-reported', '`up` has told the user about the sandbox').hideHelp())
    .option('--log <level>', 'debug, info, warn, error or silent', 'info')
    // Imported on demand, so that other commands do not load an inference engine.
    .action(async (options: AgentOptions) => (await import('./run-agent.ts')).runAgent(options));
  localCommands(agent);
}
