import type { Command } from 'commander';

import { REPORT_FILE, SELF_TEST, type SelfTestOptions } from '#bin/doctor/options.ts';

export function doctorCommand(program: Command): void {
  program
    .command('doctor')
    .description('check the sandbox, the GPUs and the sensors of this machine; changes nothing')
    .option('--self-test', SELF_TEST)
    .option('--report <file>', REPORT_FILE)
    .option('--json', 'print one JSON document')
    .action(async (options: SelfTestOptions) => (await import('./doctor.ts')).doctor(options));
}
