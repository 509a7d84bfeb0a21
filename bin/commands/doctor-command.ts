import type { Command } from 'commander';

import { REPORT_FILE, SELF_TEST } from '#bin/doctor/options.ts';

import type { DoctorOptions } from './run-doctor.ts';
import { DATA_FOLDER, DEFAULT_PORT, STATE_FOLDER } from './settings.ts';

export function doctorCommand(program: Command): void {
  program
    .command('doctor')
    .description('check the requirements of the coordinator and the agent; changes nothing')
    .option('--data <dir>', 'data folder of the coordinator', DATA_FOLDER)
    .option('--state <dir>', 'state folder of the agent', STATE_FOLDER)
    .option('--listen <host>', 'address that the coordinator listens on', '127.0.0.1')
    .option('--port <n>', 'port that it listens on', String(DEFAULT_PORT))
    .option('--url <url>', 'URL of the grid that this machine belongs to (or CORPGRID_URL)')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate (or CORPGRID_PIN)')
    .option('--self-test', SELF_TEST)
    .option('--report <file>', REPORT_FILE)
    .option('--json', 'print one JSON document')
    // Loaded on demand, so that other commands do not load a database driver.
    .action(async (options: DoctorOptions) => (await import('./run-doctor.ts')).runDoctor(options));
}
