import { chmod, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { PreparedAttempt, DriverResult } from '#agent/drivers/driver.ts';
import { DiskThread } from '#agent/environments/disk-thread.ts';
import type { Bind } from '#agent/sandbox/process-tree.ts';
import { ENVIRONMENT_PATH, type EnvironmentPlatform } from '#contract/environments/built-environment.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { BuildFailure, explainFailure, type Tool } from './build-failure.ts';
import { BuildTarget } from './build-target.ts';
import type { BuildNetwork } from './build-network.ts';
import { type BuildTool, toolFolder } from './build-tools.ts';
import type { BuilderMachine } from './sources/settings.ts';

/**
 * The folder of one build on the agent's disk, and the commands that work in it. Each command gets a new sandbox with:
 *
 *   tree    ENVIRONMENT_PATH, writable: what is being built
 *   files   FILES_PATH, read-only: what the agent wrote for the tools
 *
 * The agent never follows a path below `tree`, where packages may have put links. A command's result is its standard output.
 *
 * Without mounts both are in a `StandIn`, a temporary folder that replaces /corpgrid. This class then translates the paths that steps name.
 */

/** The start of a mounted path, but not a part of another path or of a web address. */
const MOUNTED_PATH_PREFIX = /(?<=(?:^|[^\w.-])(?:-[A-Za-z]+)?)\/corpgrid(?=\/(?:env|build|tools|sources)\b)/g;
const FILES_PATH = '/corpgrid/build';
/** The folder for files that a build needs only while it runs. */
export const SCRATCH_PATH = `${ENVIRONMENT_PATH}/.corpgrid-cross`;
/** Its numbered folders hold packages that were installed separately. */
export const PARTS_PATH = `${SCRATCH_PATH}/parts`;
/** The builder's own Python and Node in a cross build, in the versions of the environment. */
export const HOST_PATH = `${SCRATCH_PATH}/host`;
const MAX_STDERR_LENGTH = 64 * 1024;
const MAX_STDOUT_MIB = 64;

/** For the log of a build, as in "1 conda package". */
export function countOf(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

export interface Step {
  readonly tool: Tool;
  /** What the step does, for the error message "TOOL could not GOAL". */
  readonly goal: string;
  readonly argv: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Left out: the command has no network. */
  readonly network?: BuildNetwork;
  /** The step's standard output is data, and is not logged. */
  readonly isQuery?: boolean;
  /** The error messages that a failed command wrote to its standard output. */
  readonly errorsIn?: (stdout: string) => string;
}

export interface BuildOptions {
  readonly folder: string;
  /** The folder of a `StandIn`, if the sandbox has no mounts. */
  readonly standIn: string | undefined;
  readonly request: PreparedAttempt;
  readonly platform: EnvironmentPlatform;
  readonly machine: BuilderMachine;
  /** The process driver. */
  readonly run: (request: PreparedAttempt) => Promise<DriverResult>;
}

export class BuildWorkspace {
  readonly tree: string;
  /** A folder that is empty at the start of each command. */
  readonly tmp: string;
  readonly platform: EnvironmentPlatform;
  readonly target: BuildTarget;
  readonly machine: BuilderMachine;
  readonly cache: PreparedAttempt['buildCache'];
  readonly hasMounts: boolean;
  readonly #options: BuildOptions;
  readonly #files: string;
  readonly #binds: Bind[];
  #seconds = 0;

  private constructor(options: BuildOptions) {
    this.#options = options;
    this.platform = options.platform;
    this.target = new BuildTarget(options.platform, options.request.process?.build?.request.lock);
    this.machine = options.machine;
    this.cache = options.request.buildCache;
    this.hasMounts = options.standIn === undefined;
    this.tree = path.join(options.standIn ?? options.folder, 'env');
    this.tmp = `${options.standIn ?? ''}/tmp`;
    this.#files = path.join(options.standIn ?? options.folder, 'build');
    this.#binds = [
      { source: this.tree, target: ENVIRONMENT_PATH, isWritable: true },
      { source: this.#files, target: FILES_PATH },
    ];
  }

  static async create(options: BuildOptions): Promise<BuildWorkspace> {
    const workspace = new BuildWorkspace(options);
    for (const folder of [workspace.tree, workspace.#files]) await mkdir(folder).then(() => chmod(folder, 0o755));
    return workspace;
  }

  /** A cross build runs no program of the environment. A Mac always builds in this way, which keeps the signatures of binaries valid. */
  get isCross(): boolean {
    return this.platform !== `linux-${process.arch}`;
  }

  /** The time that its commands have run. */
  get seconds(): number {
    return this.#seconds;
  }

  note(text: string): void {
    this.#options.request.log?.('stderr', Buffer.from(`corpgrid: ${text}\n`));
  }

  /** Makes a tool available to later commands, and returns its path there. */
  async tool(name: BuildTool): Promise<string> {
    const target = `/corpgrid/tools/${name}`;
    const source = await toolFolder(name, (text) => this.note(text), this.#options.request.signal);
    if (!this.#binds.some((bind) => bind.target === target)) this.#binds.push({ source, target });
    return `${target}/bin/${name}`;
  }

  /** Returns the path under which commands find the file. */
  async write(name: string, text: string): Promise<string> {
    const file = path.join(this.#files, name);
    await writeFile(file, this.#withStandInPaths(text));
    await chmod(file, 0o644);
    return `${FILES_PATH}/${name}`;
  }

  /** Resolves to what the command wrote. @throws BuildFailure */
  async run({ tool, goal, argv, env, network, isQuery, errorsIn }: Step): Promise<{ stdout: string; stderr: string }> {
    const { folder, request, run } = this.#options;
    const outputPath = path.join(folder, 'stdout');
    const printed = { stdout: [] as Uint8Array[], stderr: '' };
    const decoder = new TextDecoder();
    const readable = (text: string): string => network?.withRealHosts(text) ?? text;
    let refused: string | undefined;
    let hasEndedItself = false;
    const variables = { ...(network && (await this.#networkVariables(network))), NO_COLOR: '1', ...env };
    const result = await run({
      modulePath: '',
      args: [],
      inputPath: request.inputPath,
      outputPath,
      limits: { ...request.limits, outputMiB: MAX_STDOUT_MIB },
      signal: request.signal,
      bulk: request.bulk,
      explain: ({ cause }) => (hasEndedItself = cause === 'exit' || cause === 'signal'),
      ...(request.started && { started: request.started }),
      process: {
        argv: argv.map((word) => this.#withStandInPaths(word)),
        env: Object.fromEntries(Object.entries(variables).map(([name, value]) => [name, this.#withStandInPaths(value)])),
        layers: [],
        okExitCodes: [0],
        cores: 1,
        gpus: 0,
        binds: await this.#prepareBinds([...this.#binds, ...(network?.binds ?? [])]),
        network: network?.proxyOptions((target) => (refused ??= target)),
      },
      log(stream, bytes) {
        if (stream === 'stderr') {
          const text = decoder.decode(bytes, { stream: true });
          printed.stderr = (printed.stderr + text).slice(-MAX_STDERR_LENGTH);
          return request.log?.(stream, Buffer.from(readable(text)));
        }
        if (errorsIn !== undefined) printed.stdout.push(Buffer.from(bytes));
        if (!isQuery) request.log?.(stream, bytes);
      },
    });
    this.#seconds += result.seconds ?? 0;
    if (result.ok) {
      const stdout = await readFile(outputPath, 'utf8');
      await rm(outputPath);
      return { stdout: this.#asMounted(stdout), stderr: this.#asMounted(printed.stderr) };
    }
    // A limit or the machine ended the tool.
    if (!hasEndedItself) throw new BuildFailure(`${tool} could not ${goal}: ${result.reason}`, result.machineFailed);
    const errors = errorsIn?.(Buffer.concat(printed.stdout).toString()) ?? '';
    if (errors !== '') request.log?.('stderr', Buffer.from(readable(`${errors}\n`)));
    throw new BuildFailure(
      explainFailure({
        tool,
        goal,
        output: readable(`${printed.stderr}\n${errors}`),
        refused,
        ...(this.isCross && { crossPlatform: this.platform }),
      }),
    );
  }

  /** Relocates the finished tree to ENVIRONMENT_PATH, so that it equals the tree of a builder with mounts. */
  async relocate(): Promise<void> {
    const { standIn } = this.#options;
    if (standIn === undefined) return;
    const thread = new DiskThread();
    try {
      await thread.call('relocate', this.tree, this.tree, ENVIRONMENT_PATH, `${standIn}/originals`);
    } finally {
      await thread.close();
    }
  }

  #withStandInPaths(text: string): string {
    return text.replaceAll(MOUNTED_PATH_PREFIX, (mounted) => this.#options.standIn ?? mounted);
  }

  #asMounted(text: string): string {
    return this.#options.standIn === undefined ? text : text.replaceAll(`${this.#options.standIn}/`, '/corpgrid/');
  }

  /** In a stand-in, links take the place of mounts. */
  async #prepareBinds(binds: readonly Bind[]): Promise<readonly Bind[]> {
    if (this.#options.standIn === undefined) return binds;
    for (const { source, target } of binds) {
      const link = this.#withStandInPaths(target);
      if (link === source) continue;
      await mkdir(path.dirname(link), { recursive: true });
      await rm(link, { force: true }).then(() => symlink(source, link));
    }
    await removeTree(this.tmp).then(() => mkdir(this.tmp));
    return [...binds, { source: this.tmp, target: this.tmp, isWritable: true }];
  }

  async #networkVariables({ authorities, variables }: BuildNetwork): Promise<Record<string, string>> {
    const bundle = await this.write('authorities.pem', `${authorities.join('\n')}\n`);
    const names = ['SSL_CERT_FILE', 'CURL_CA_BUNDLE', 'REQUESTS_CA_BUNDLE', 'MAMBA_SSL_VERIFY', 'NODE_EXTRA_CA_CERTS'];
    return { ...variables, ...Object.fromEntries(names.map((name) => [name, bundle])) };
  }
}
