import { type Command, Option } from 'commander';

import { sandboxOption } from '../agent/sandbox-option.ts';
import type { UpOptions } from './run-up.ts';
import { DATA_FOLDER, DEFAULT_PORT } from '../settings.ts';

export function upCommand(program: Command): void {
  program
    .command('up')
    .description('run a coordinator: REST API, web UI, agent endpoint and OpenAI-compatible API')
    .option('--data <dir>', 'folder for the database, objects and keys', DATA_FOLDER)
    .option('--listen <host>', 'address to listen on; 0.0.0.0 accepts connections from other machines', '127.0.0.1')
    .option('--port <n>', 'port to listen on; 0 selects a free port', String(DEFAULT_PORT))
    .option(
      '--tls <mode>',
      '`auto` serves HTTPS with a certificate that agents and commands pin; `off` serves plain HTTP (or CORPGRID_TLS; default: `auto` beyond loopback)',
    )
    .option('--tls-cert <file>', 'serve HTTPS with this PEM certificate chain (or CORPGRID_TLS_CERT)')
    .option('--tls-key <file>', 'the PEM private key of --tls-cert (or CORPGRID_TLS_KEY)')
    .option(
      '--advertise <url>',
      'address at which other coordinators of this grid reach this one (default: the listen address, or the host name for 0.0.0.0)',
    )
    .option(
      '--trust-proxy <addresses>',
      'believe X-Forwarded-For from these reverse proxies, such as 127.0.0.1,10.0.4.0/24 (or CORPGRID_TRUST_PROXY)',
    )
    .option('--backup <dir>', 'make a backup in this folder every day, and keep the last seven (or CORPGRID_BACKUP)')
    .option('--keep-days <n>', 'delete finished work after this many days (or CORPGRID_KEEP_DAYS; default: keep everything)')
    .option(
      '--keep-answers <minutes>',
      'keep responses in memory for clients that refer to them later (or CORPGRID_KEEP_ANSWERS; default: none)',
    )
    .option('--keep-events <days>', 'keep entries of the audit log for this many days (or CORPGRID_KEEP_EVENTS; default: 365)')
    .option('--allow-origin <origin...>', 'browser origins allowed to call the model APIs (CORS), such as https://app.example')
    .option('--with-agent', 'also start an agent on this machine, as a separate process')
    .option('--allow-host <host...>', 'for --with-agent, as for `corpgrid agent` (default: *, so the tenant’s policy decides)')
    .option('--software <dir...>', 'for --with-agent, as for `corpgrid agent`')
    .option('--share <folder...>', 'for --with-agent, as for `corpgrid agent`')
    .addOption(sandboxOption('for --with-agent: `own` runs admins’ commands without namespaces, also without Landlock or beyond loopback'))
    // The definitions of installed services have this option.
    .addOption(new Option('--hide-key').hideHelp())
    .option('--json', 'print address, keys and folder as one JSON document')
    .option('--no-ui', 'do not build and serve the web UI')
    .option('--log <level>', 'debug, info, warn, error or silent', 'warn')
    // Imported on demand, so that other commands do not load a database driver.
    .action(async (options: UpOptions, command: Command) => (await import('./run-up.ts')).runUp(options, command));
}
