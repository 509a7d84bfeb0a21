import type { Command } from 'commander';

import { RUNNABLE_KINDS } from '#contract/jobs/requirements.ts';

import { pauseCommands } from './pause-commands.ts';
import type { AgentOptions } from './run-agent.ts';
import { STATE_FOLDER } from './settings.ts';

export function agentCommand(program: Command): void {
  const agent = program
    .command('agent')
    .enablePositionalOptions()
    .description('lend this machine to a grid: runs until it is stopped')
    .option(
      '--url <url>',
      'address of the grid (or CORPGRID_URL), or of several coordinators with commas between; remembered after the first start',
    )
    .option('--token <token>', 'enrolment token (or CORPGRID_TOKEN); needed at the first start only')
    .option('--name <name>', 'how people see this machine (default: its host name)')
    .option('--state <dir>', 'where key, votes and cache are kept', STATE_FOLDER)
    .option('--slots <n>', 'attempts at once; 0 serves models only (default: number of cores)')
    .option('--jobs <kinds>', `kinds of jobs to take, separated by commas: ${RUNNABLE_KINDS.join(', ')} (default: all that run here)`)
    .option('--site <name>', 'where this machine stands (or CORPGRID_SITE), for jobs that ask for places')
    .option('--models <path...>', 'GGUF model files, or folders of them, to serve', [])
    .option('--gpu <which>', 'GPUs that models may use: auto, off, or places as `corpgrid doctor` shows them, like 0,2', 'auto')
    .option('--llama-server <path>', 'compute models with this llama-server instead of the engine that the agent brings')
    .option('--upstream <url...>', 'OpenAI-compatible servers (up to and with /v1) whose models to offer; key in CORPGRID_UPSTREAM_KEY', [])
    .option('--models-disk <gib>', 'disk that model files from the grid may take; 0 takes none', '20')
    .option('--bundles-disk <gib>', 'disk space for cached working directories and shared inputs of jobs', '10')
    .option('--context-size <n>', 'tokens of context per generation', '2048')
    .option('--sequences <n>', 'generations at once per model', '4')
    .option(
      '--threads <n>',
      'threads of the processor for a model (default: all cores but one, at most 8); fewer while others compute or somebody sits here',
    )
    .option('--new-key', 'replace the key of this machine before it connects; receipts of its earlier work stay good')
    .option('--while-in-use', 'take work also while somebody sits at this machine; otherwise he comes first')
    .option('--tied', 'stop when standard input closes, that is when the process that started this one is gone')
    .option('--log <level>', 'debug, info, warn, error or silent', 'info')
    // Loaded only when it is wanted: other commands shall not wait for an inference engine.
    .action(async (options: AgentOptions) => (await import('./run-agent.ts')).runAgent(options));
  pauseCommands(agent);
}
