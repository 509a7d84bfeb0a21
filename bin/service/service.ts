import { execFile } from 'node:child_process';

import { GridError } from '#runtime/errors.ts';

export const SERVICE_ROLES = ['agent', 'coordinator', 'proxy'] as const;
export type ServiceRole = (typeof SERVICE_ROLES)[number];

/** A program that the operating system keeps running. All paths are absolute, and no value contains a control character. */
export interface Service {
  readonly role: ServiceRole;
  readonly command: readonly [program: string, ...args: string[]];
  /** The service's working directory. Managers without a log of their own write the program's output to `service.log` there. */
  readonly folder: string;
  /** Variables that are no secrets. A Windows task gets the user's own variables instead. */
  readonly environment: Readonly<Record<string, string>>;
}

export interface ServiceStatus {
  readonly installed: boolean;
  readonly running: boolean;
  /** The unit, the property list or the task. */
  readonly definition: string;
}

/** systemd, launchd or the Windows Task Scheduler. */
export interface ServiceManager {
  /** @throws GridError BAD_CONFIGURATION if this user cannot install services here */
  check(): Promise<void>;
  /** The text of the service's definition. */
  render(service: Service): string;
  /** Installs or replaces the service, and starts it. Returns notes for the user. */
  install(service: Service): Promise<string[]>;
  /** Stops the service and removes everything that `install` created. Returns false if it was not installed. */
  uninstall(role: ServiceRole): Promise<boolean>;
  stop(role: ServiceRole): Promise<void>;
  start(role: ServiceRole): Promise<void>;
  status(role: ServiceRole): Promise<ServiceStatus>;
}

export interface CommandResult {
  readonly ok: boolean;
  /** stdout and stderr, or why the program did not start. */
  readonly output: string;
}

/** The user and the machine that a manager works for. */
export interface ServiceContext {
  readonly uid: number;
  /** On Windows with its domain, as in `CORP\ann`. */
  readonly user: string;
  readonly home: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** The folder that contains /etc. */
  readonly root: string;
  readonly run: (program: string, args: readonly string[]) => Promise<CommandResult>;
}

/** A stopping agent saves its sessions' files. systemd cuts a machine's shutdown after the same time. */
export const AGENT_STOP_SECONDS = 1_800;
const COMMAND_TIMEOUT_MS = 120_000;

export function runCommand(program: string, args: readonly string[]): Promise<CommandResult> {
  // Longer than a service may take to stop.
  const timeout = COMMAND_TIMEOUT_MS + (program === 'systemctl' ? AGENT_STOP_SECONDS * 1_000 : 0);
  return new Promise((resolve) => {
    execFile(program, args, { timeout, windowsHide: true }, (error, stdout, stderr) => {
      const output = `${stdout}${stderr}`.trim();
      resolve({ ok: error === null, output: output === '' && error?.code === 'ENOENT' ? `${program} is not installed` : output });
    });
  });
}

/** @throws GridError CONFLICT with the command's output if it fails */
export async function mustRun({ run }: ServiceContext, program: string, args: readonly string[]): Promise<void> {
  const { ok, output } = await run(program, args);
  if (!ok) throw new GridError('CONFLICT', `\`${[program, ...args].join(' ')}\` failed: ${output}`);
}

export function escapeXml(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
