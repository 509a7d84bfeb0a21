/** The options of the self-test, which the CLI of a joined machine has too. */

export const SELF_TEST = 'run jobs, GPU kernels and a tiny model on this machine, and check their results';
export const REPORT_FILE = 'run the self-test, and write a report for a bug, without keys or users’ names; - for stdout';

export interface SelfTestOptions {
  readonly selfTest?: boolean;
  readonly report?: string;
  readonly json?: boolean;
}
