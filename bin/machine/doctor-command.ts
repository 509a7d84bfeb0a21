import type { Command } from 'commander';

import { SELF_TEST } from '#bin/doctor/options.ts';

export function doctorCommand(program: Command): void {
  program
    .command('doctor')
    .description('check the sandbox, the GPUs and the sensors of this machine; changes nothing')
    .option('--self-test', SELF_TEST)
    .option('--json', 'print one JSON document')
    .action(async (options: { selfTest?: boolean; json?: boolean }) => (await import('./doctor.ts')).doctor(options));
}
