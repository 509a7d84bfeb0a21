import { WIN } from '#runtime/os/windows/declarations.ts';
import { jobNameOf } from '#runtime/os/windows/suspend.ts';
import {
  encodeStruct,
  INVALID_HANDLE_VALUE,
  mustCall,
  mustOpen,
  nativeCopy,
  type Pointer,
  type StructName,
  wideString,
  type Win32,
} from '#runtime/os/windows/win32.ts';

import { commandLineOf, environmentBlockOf } from './command-line.ts';
import { encodeDescriptors, inheritedDescriptors } from './descriptors.ts';

/** Runs a program in a new Job Object, with the standard streams of this process. The job ends with this process, whose handles it keeps. */

export interface JobPlan {
  /** The absolute path of the executable, and its arguments. */
  readonly argv: readonly string[];
  readonly cwd: string;
  readonly environment: Readonly<Record<string, string>>;
  /** Committed memory of all processes together. */
  readonly memoryBytes: number;
  /** With 1, the program has no console and can start no process. */
  readonly processes: number;
  /** Descriptors of this process that the program gets as 3, 4 and so on. */
  readonly descriptors?: readonly number[] | undefined;
  /** Other processes may outlive the main one until this process is killed. `exit` is reported repeatedly meanwhile. */
  readonly waitsForOthers?: boolean;
}

export interface JobUsage {
  readonly peakBytes: number;
  readonly exceeded: 'memory' | 'tasks' | null;
}

export type JobReport =
  | { readonly type: 'started' }
  | ({ readonly type: 'usage' } & JobUsage)
  | { readonly type: 'exit'; readonly code: number; readonly leftovers: number; readonly cpuSeconds?: number };

/** An entry of a process's attribute list. */
export type Attribute = readonly [attribute: number, value: Buffer];

const POLL_MS = 100;
/** Windows counts CPU time in units of 100 ns. */
const TICKS_PER_SECOND = 1e7;
const EMPTY_POLL_MS = 10;

/** Blocks until no process of the job is left. @throws Win32Error */
export function runInJob(win32: Win32, plan: JobPlan, attributes: readonly Attribute[], report: (report: JobReport) => void): number {
  const { job, port } = createJob(win32, plan);
  const main = createProcess(win32, plan, [...attributes, [WIN.PROC_THREAD_ATTRIBUTE_JOB_LIST, handleList([job])]]);
  report({ type: 'started' });
  let usage: JobUsage = { peakBytes: 0, exceeded: null };

  function query<Member extends string>(kind: number, name: StructName): Record<Member, number> {
    const bytes = encodeStruct(win32, name, {});
    mustCall(win32, 'QueryInformationJobObject', job, kind, bytes, bytes.length, null);
    return win32.koffi.decode(bytes, name) as Record<Member, number>;
  }

  function sample(): void {
    let { exceeded } = usage;
    for (const message = [0]; win32.call('GetQueuedCompletionStatus', port, message, [0], [null], 0) !== 0;) {
      if (message[0] === WIN.JOB_OBJECT_MSG_JOB_MEMORY_LIMIT) exceeded = 'memory';
      if (message[0] === WIN.JOB_OBJECT_MSG_ACTIVE_PROCESS_LIMIT) exceeded ??= 'tasks';
    }
    const limits = query<'PeakJobMemoryUsed'>(WIN.JobObjectExtendedLimitInformation, 'JOBOBJECT_EXTENDED_LIMIT_INFORMATION');
    const peakBytes = limits.PeakJobMemoryUsed;
    if (exceeded === usage.exceeded && peakBytes === usage.peakBytes) return;
    usage = { peakBytes, exceeded };
    report({ type: 'usage', ...usage });
    // Windows only refuses the allocation, and the program might carry on with a wrong result.
    if (exceeded === 'memory') mustCall(win32, 'TerminateJobObject', job, 1);
  }

  /** Reports the exit, and returns whether processes are left. */
  function reportExit(code: number): boolean {
    sample();
    const { ActiveProcesses, TotalUserTime, TotalKernelTime } = query<'ActiveProcesses' | 'TotalUserTime' | 'TotalKernelTime'>(
      WIN.JobObjectBasicAccountingInformation,
      'JOBOBJECT_BASIC_ACCOUNTING_INFORMATION',
    );
    report({ type: 'exit', code, leftovers: ActiveProcesses, cpuSeconds: (TotalUserTime + TotalKernelTime) / TICKS_PER_SECOND });
    return ActiveProcesses > 0;
  }

  while (win32.call('WaitForSingleObject', main, POLL_MS) !== WIN.WAIT_OBJECT_0) sample();
  const code: [number] = [0];
  mustCall(win32, 'GetExitCodeProcess', main, code);
  win32.call('CloseHandle', main);
  if (plan.waitsForOthers !== true) mustCall(win32, 'TerminateJobObject', job, 1);
  while (reportExit(code[0])) win32.call('Sleep', EMPTY_POLL_MS);
  return code[0];
}

function createJob(win32: Win32, { memoryBytes, processes }: JobPlan): { job: bigint; port: bigint } {
  const job = mustOpen(win32, 'CreateJobObjectW', null, jobNameOf(process.pid));
  if (win32.call('GetLastError') === WIN.ERROR_ALREADY_EXISTS) throw new Error('another process has the name of the Job Object');
  const port = mustOpen(win32, 'CreateIoCompletionPort', INVALID_HANDLE_VALUE, null, 0, 1);
  function set(kind: number, name: StructName, members: object): void {
    const bytes = encodeStruct(win32, name, members);
    mustCall(win32, 'SetInformationJobObject', job, kind, bytes, bytes.length);
  }
  const LimitFlags =
    WIN.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE |
    WIN.JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION |
    WIN.JOB_OBJECT_LIMIT_JOB_MEMORY |
    WIN.JOB_OBJECT_LIMIT_ACTIVE_PROCESS |
    WIN.JOB_OBJECT_LIMIT_PRIORITY_CLASS;
  set(WIN.JobObjectExtendedLimitInformation, 'JOBOBJECT_EXTENDED_LIMIT_INFORMATION', {
    BasicLimitInformation: { LimitFlags, ActiveProcessLimit: processes, PriorityClass: WIN.BELOW_NORMAL_PRIORITY_CLASS },
    JobMemoryLimit: Math.ceil(memoryBytes),
  });
  // Microsoft documents that a job with these limits cannot be nested, but Windows 11 refuses only a second one in the same chain.
  set(WIN.JobObjectBasicUIRestrictions, 'JOBOBJECT_BASIC_UI_RESTRICTIONS', { UIRestrictionsClass: WIN.JOB_OBJECT_UILIMIT_ALL });
  set(WIN.JobObjectAssociateCompletionPortInformation, 'JOBOBJECT_ASSOCIATE_COMPLETION_PORT', { CompletionPort: port });
  return { job, port };
}

function handleList(handles: readonly bigint[]): Buffer {
  return Buffer.from(BigUint64Array.from(handles).buffer);
}

/** Returns the handle of the process. It inherits the three standard handles, those of `descriptors`, and no other. */
function createProcess(win32: Win32, { argv, cwd, environment, processes, descriptors }: JobPlan, given: readonly Attribute[]): Pointer {
  const { koffi } = win32;
  const handles = [WIN.STD_INPUT_HANDLE, WIN.STD_OUTPUT_HANDLE, WIN.STD_ERROR_HANDLE].map((which) =>
    mustOpen(win32, 'GetStdHandle', which),
  );
  const passed = descriptors === undefined ? [] : inheritedDescriptors(win32).filter((_, n) => n <= 2 || descriptors.includes(n));
  handles.push(...passed.map(({ handle }) => handle));
  for (const handle of handles) mustCall(win32, 'SetHandleInformation', handle, WIN.HANDLE_FLAG_INHERIT, WIN.HANDLE_FLAG_INHERIT);
  const attributes: Attribute[] = [...given, [WIN.PROC_THREAD_ATTRIBUTE_HANDLE_LIST, handleList([...new Set(handles)])]];

  // The list keeps pointers to the values, so both are outside the JavaScript heap. The first call only reports the size.
  const size = [0];
  win32.call('InitializeProcThreadAttributeList', null, attributes.length, 0, size);
  const list = koffi.alloc('uint8_t', Number(size[0])) as bigint;
  mustCall(win32, 'InitializeProcThreadAttributeList', list, attributes.length, 0, size);
  for (const [attribute, value] of attributes) {
    mustCall(win32, 'UpdateProcThreadAttribute', list, 0, attribute, nativeCopy(win32, value), value.length, null, null);
  }
  const block = encodeDescriptors(passed);
  const reserved = passed.length === 0 ? {} : { cbReserved2: block.length, lpReserved2: nativeCopy(win32, block) };

  const [hStdInput, hStdOutput, hStdError] = handles;
  const startup = encodeStruct(win32, 'STARTUPINFOEXW', {
    StartupInfo: { cb: koffi.sizeof('STARTUPINFOEXW'), dwFlags: WIN.STARTF_USESTDHANDLES, hStdInput, hStdOutput, hStdError, ...reserved },
    lpAttributeList: list,
  });
  // A console is a process of its own. Without a hidden one, each child of a command would open a window.
  const consoleFlag = processes === 1 ? WIN.DETACHED_PROCESS : WIN.CREATE_NO_WINDOW;
  const flags = consoleFlag | WIN.CREATE_UNICODE_ENVIRONMENT | WIN.EXTENDED_STARTUPINFO_PRESENT;
  const line = wideString(commandLineOf(argv));
  const variables = wideString(environmentBlockOf(environment));
  const created = { hProcess: null as Pointer, hThread: null as Pointer };
  mustCall(win32, 'CreateProcessW', argv[0], line, null, null, 1, flags, variables, cwd, startup, created);
  win32.call('CloseHandle', created.hThread);
  return created.hProcess;
}
