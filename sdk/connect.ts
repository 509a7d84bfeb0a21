import { randomUUID } from 'node:crypto';

import type { EnvironmentSummary } from '#contract/api/environments.ts';
import type { ErasureDetail, ErasureSummary } from '#contract/api/erasures.ts';
import type { JobSummary } from '#contract/api/live.ts';
import type { NoticeFilter, NoticeSummary } from '#contract/api/notices.ts';
import type { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import type { ModelSettings } from '#contract/inference/model-settings.ts';
import type { ConfigureModel, ModelReport } from '#contract/inference/models.ts';
import type { ScheduleChange, ScheduleDetail, ScheduleOptions, ScheduleSummary } from '#contract/schedules/schedules.ts';
import type { Transcript } from '#contract/speech/transcript.ts';
import { GridError } from '#runtime/errors.ts';
import { takeScanCacheMessages } from '#runtime/files/scan-cache.ts';

import type { ErasureFilter } from './client/api/erasures.ts';
import { awaitErasure } from './client/await-erasure.ts';
import { connectionOf } from './client/credentials.ts';
import { findEnvironment, findErasure, findJob, findJobs, findLock, type JobFilter, newest } from './client/find-one.ts';
import { createGridClient, type GridClient } from './client/grid-client.ts';
import type { PackedJob } from './client/pack-job.ts';
import { submitOverSocket } from './client/submit-over-socket.ts';
import type { TranscribeOptions } from './client/transcription-stream.ts';
import { deploymentsOf } from './deployments/deployment-handle.ts';
import type { Deployments } from './deployments/deployments.ts';
import { type Fleet, fleetOf } from './fleet.ts';
import type { JobDefinition } from './job-definition.ts';
import type { OpenJob, OpenJobDefinition } from './open-job.ts';
import { jobHandle } from './job-handle.ts';
import type { Job, RetryOptions } from './job.ts';
import { type Usage, usageOf } from './usage.ts';
import type { UntypedModule, Workers, WorkersOptions } from './workers/workers.ts';

/** What neither an option nor its variable gives comes from the credentials that `corpgrid login` or `corpgrid up` has stored. */
export interface ConnectOptions {
  /** The grid's URL, or those of several coordinators separated by commas. Default: `CORPGRID_URL`, the stored grid, or else `http://127.0.0.1:7070`. */
  readonly url?: string | undefined;
  /** An API key. Default: `CORPGRID_KEY`, or else the key that is stored for the URL. */
  readonly key?: string | undefined;
  /**
   * The pin of the grid's TLS certificate, as `corpgrid up` prints it. It applies to all clients of these URLs in this process. Default:
   * `CORPGRID_PIN`.
   */
  readonly pin?: string | undefined;
  /** How jobs are submitted. Files and all other requests use HTTP. Default: `http`. */
  readonly transport?: 'http' | 'socket.io' | undefined;
}

export interface RunOptions {
  /** The folder that the job's paths are relative to, and the default `workdir` of a command. Default: the current directory. */
  readonly cwd?: string;
  /** The job's id, a UUID. Submitting the same job with the same id again returns the existing job, so a retry is safe. */
  readonly id?: string;
}

/** The job of one replica, the port on which its command serves OpenAI's API, and how long it may start (900) and be idle (1,800). */
export type ServerDefinition = JobDefinition & {
  readonly port: number;
  readonly startSeconds?: number;
  readonly idleSeconds?: number;
  /** Which model answers, if the server lists several. */
  readonly serverModel?: string;
};

/** A client of one grid. It holds no connection open, so it needs no closing. Expected failures are `GridError`s. */
export interface Client extends Fleet, Deployments {
  /** Whose key this is, and the grid's public key in hex as the coordinator reports it. */
  readonly identity: { readonly name: string; readonly tenant: string; readonly role: string; readonly gridKey: string };
  /**
   * Packs the job's files, uploads those that the grid lacks, and submits the job. It does not wait for the job.
   *
   * @throws GridError BAD_SPEC with the field in `path`, BAD_BUNDLE, NOT_FOUND, TOO_LARGE
   */
  run(job: JobDefinition, options?: RunOptions): Promise<Job>;
  /** Submits a command whose shards are appended while it runs. */
  open(job: OpenJobDefinition, options?: Pick<RunOptions, 'cwd'>): Promise<OpenJob>;
  /** Submits the jobs of a job file. Each job comes after those that it needs. */
  runFile(file: string): Promise<Job[]>;
  /** Job files that run at the times of a cron expression, for this client's key (docs/jobs/schedules.md). `tenant` is for admins. */
  readonly schedules: {
    /**
     * Uploads the file's inputs once. Its `notify` applies, and the default `timeZone` is this machine's. `warnings` include those of
     * packing.
     *
     * @throws GridError BAD_REQUEST with the option in `path`, CONFLICT for a name that exists, and what `runFile` throws
     */
    create(name: string, file: string, options: ScheduleOptions): Promise<ScheduleSummary>;
    list(tenant?: string): Promise<ScheduleSummary[]>;
    /** One schedule, with its steps and latest runs. @throws GridError NOT_FOUND */
    get(name: string, tenant?: string): Promise<ScheduleDetail>;
    /** Changes its times or rules, and keeps its jobs, files and key. @throws GridError BAD_REQUEST with the option in `path` */
    set(name: string, change: ScheduleChange, tenant?: string): Promise<ScheduleSummary>;
    /**
     * Starts a run now, also while paused, and returns its jobs. @throws GridError CONFLICT if it is refused, or may not overlap the last
     */
    run(name: string, tenant?: string): Promise<Job[]>;
    /** Due times get no run until `resume`. A run that has started continues. */
    pause(name: string, tenant?: string): Promise<ScheduleSummary>;
    resume(name: string, tenant?: string): Promise<ScheduleSummary>;
    delete(name: string, tenant?: string): Promise<unknown>;
  };
  /**
   * Runs the functions of a module on the grid (docs/programs/functions.md). It does not wait for a machine.
   *
   * @example
   * const workers = await grid.workers<typeof import('./square.js')>({ module: './square.js' });
   * console.log(await workers.run(7));
   * await workers.close();
   * @throws GridError BAD_SPEC with the option in `path`, NOT_FOUND, TOO_LARGE
   */
  workers<Module = UntypedModule, Name extends string = 'default'>(options: WorkersOptions<Name>): Promise<Workers<Module, Name>>;
  /**
   * Turns a recording into text with a Whisper model (docs/models/transcription.md). A path or a `file:` URL is read while it is uploaded.
   *
   * @example
   * const { text, segments } = await grid.transcribe('whisper-small', 'meeting.m4a', { language: 'en' });
   * @throws the signal's reason; GridError NOT_FOUND, BAD_REQUEST for a file that is no complete recording, TOO_LARGE, BUSY, MODEL_FAILED
   */
  transcribe(model: string, file: string | URL | Blob | Uint8Array, options?: TranscribeOptions): Promise<Transcript>;
  readonly jobs: {
    /** Newest first. */
    list(options?: JobFilter): Promise<JobSummary[]>;
    /** By id, id prefix or name. A name selects your newest job. `warnings` say if it is a colleague's. @throws GridError NOT_FOUND */
    get(id: string): Promise<Job>;
    /** Cancels the jobs with these full ids. The outcomes are in their order, and a refusal affects no other job. */
    cancel(ids: readonly string[]): Promise<PromiseSettledResult<JobSummary>[]>;
    /** Calls `Job.retry` for several jobs. */
    retry(ids: readonly string[], options?: Omit<RetryOptions, 'id' | 'out'>): Promise<PromiseSettledResult<Job>[]>;
  };
  /** Orders to erase data from machines, and their confirmations. That of a job has the job's id. @throws GridError NOT_FOUND */
  readonly erasures: {
    /** Newest first. */
    list(filter?: ErasureFilter): Promise<ErasureSummary[]>;
    get(id: string): Promise<ErasureDetail>;
    /** Waits for the machines that are connected and can confirm. `waiting` and `unable` count the others. */
    wait(id: string, options?: { readonly signal?: AbortSignal }): Promise<ErasureDetail>;
  };
  /**
   * What the grid has built for the `environment` of jobs. Each method takes an id, an id prefix, or a job's id or name. @throws GridError
   * NOT_FOUND
   */
  readonly environments: {
    /** The most recently used come first. */
    list(): Promise<EnvironmentSummary[]>;
    get(id: string): Promise<EnvironmentSummary>;
    /** Saved as JSON, it is the file for `environment: { lock }`. @throws GridError CONFLICT while it is being built */
    lock(id: string): Promise<EnvironmentLock>;
    delete(id: string): Promise<void>;
  };
  /** What was sent to the targets in `notify` of jobs, schedules and tenants (docs/jobs/notices.md). */
  readonly notices: {
    /** Newest first. */
    list(filter?: NoticeFilter): Promise<NoticeSummary[]>;
    /** The Standard Webhooks secret of the tenant. `rotate` replaces it first. */
    secret(options?: { readonly tenant?: string; readonly rotate?: boolean }): Promise<string>;
  };
  readonly usage: Usage;
  /** Completions go through the OpenAI-compatible API at `URL/v1`. */
  readonly models: {
    list(): Promise<ModelReport[]>;
    /** By name or alias, with its settings. @throws GridError NOT_FOUND */
    get(name: string): Promise<ModelReport>;
    /**
     * Changes the settings that `change` names; null restores a default. It needs an admin key. For a model that no agent offers any more,
     * the result has only `name` and `settings`.
     *
     * @throws GridError BAD_REQUEST with the field in `path`, CONFLICT for an alias that is taken, NOT_FOUND
     */
    set(name: string, change: ConfigureModel): Promise<Partial<ModelReport> & { readonly name: string; readonly settings: ModelSettings }>;
    /** Starts to load a model before its first request. It needs an admin key, as does `unload`. */
    load(name: string): Promise<ModelReport>;
    unload(name: string): Promise<ModelReport>;
    /**
     * Registers or replaces a model whose server the grid starts on demand (docs/models/servers.md). It needs an admin key, as does `remove`.
     *
     * @throws GridError CONFLICT for the name of a stored model, and what `run` throws
     */
    serve(
      name: string,
      server: ServerDefinition,
      options?: Pick<RunOptions, 'cwd'>,
    ): Promise<ModelReport & { readonly warnings: string[] }>;
    /** Removes a model server or a stored model. */
    remove(name: string): Promise<unknown>;
  };
}

/**
 * Checks the URL and the key with one request, and returns a client.
 *
 * @throws GridError BAD_URL, BAD_CONFIGURATION, INSECURE_KEY, UNREACHABLE, UNAUTHENTICATED
 */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  const { transport, ...given } = checkOptions(options);
  const openClient = async () => {
    const { url, key, pin } = connectionOf(given);
    if (key === undefined) {
      const fix = 'pass `key` to connect, set CORPGRID_KEY, or run `corpgrid login URL`';
      throw new GridError('UNAUTHENTICATED', `no key was given, and none is stored for ${url}`, { path: 'key', fix });
    }
    const client = createGridClient({ url, key, pin, program: 'sdk' });
    return { client, key, ...(await client.whoami()) };
  };
  const { client, key, name, tenant, role, gridKey } = await openClient().catch((error: unknown) => {
    throw namingOption(error);
  });
  const submit: typeof client.submit = (submission) =>
    transport === 'http' ? client.submit(submission) : submitOverSocket(client.url, key, submission);

  /** With `uploadsFirst`, a broken upload leaves no job behind, and the job cannot fail before later ones name it. */
  async function start(job: PackedJob, uploadsFirst = false): Promise<Job> {
    const { submitPacked } = await import('./client/submit-job.ts');
    const warnings = warningsOf(job);
    const { reportUpload, ...rest } = client;
    const submitter = { ...rest, submit, ...(!uploadsFirst && { reportUpload }) };
    const named = job.spec.publish ? await (await import('./client/sessions/with-project.ts')).withProject(client, job) : job;
    await submitPacked(submitter, [named], { onWarning: (text) => warnings.push(text) });
    const { rememberOrigin } = await import('./client/missed/job-misses.ts');
    rememberOrigin(job.id, job.origin);
    return jobHandle(client, gridKey, job.id, warnings);
  }

  return {
    identity: { name, tenant, role, gridKey },
    ...fleetOf(client),
    ...deploymentsOf(client),
    schedules: {
      async create(schedule, file, settings) {
        const packed = await (
          await import('./client/pack-job.ts')
        ).packJobs(file, randomUUID, {}, { variables: process.env, isScheduled: true });
        const { uploadJobs } = await import('./client/submit-job.ts');
        await uploadJobs(client, packed).finally(() => packed.forEach((job) => job.close()));
        const saved = await client.saveSchedule(schedule, packed, settings);
        (await import('./client/missed/job-misses.ts')).rememberSchedule(schedule, packed);
        return { ...saved, warnings: [...packed.flatMap(warningsOf), ...saved.warnings] };
      },
      list: client.schedules,
      get: client.schedule,
      set: client.changeSchedule,
      run: async (schedule, tenantName) =>
        (await client.controlSchedule(schedule, 'run', tenantName)).lastRun?.jobs.map((id) => jobHandle(client, gridKey, id)) ?? [],
      pause: (schedule, tenantName) => client.controlSchedule(schedule, 'pause', tenantName),
      resume: (schedule, tenantName) => client.controlSchedule(schedule, 'resume', tenantName),
      delete: client.deleteSchedule,
    },
    usage: usageOf(client),
    async run(job, { cwd = '.', id } = {}) {
      const { packDefinition } = await import('./client/pack-job.ts');
      return start(await packDefinition(job, cwd, id ?? randomUUID(), { variables: process.env }), id !== undefined);
    },
    async open(job, { cwd = '.' } = {}) {
      const { openJobHandle, packOpenJob } = await import('./open-job-handle.ts');
      return openJobHandle(client, await start(await packOpenJob(job, cwd, randomUUID())), job.idleSeconds);
    },
    async runFile(file) {
      const { packJobs } = await import('./client/pack-job.ts');
      const packed = await packJobs(file, randomUUID, {}, { variables: process.env });
      const handles: Job[] = [];
      try {
        for (const job of packed) handles.push(await start(job, packed.length > 1));
      } finally {
        // `start` has closed the others, including one that failed.
        for (const job of packed.slice(handles.length + 1)) job.close();
      }
      return handles;
    },
    async workers<Module, Name extends string>(workersOptions: WorkersOptions<Name>) {
      const { openWorkers } = await import('./workers/open-workers.ts');
      return (await openWorkers(client, workersOptions)) as unknown as Workers<Module, Name>;
    },
    async transcribe(model, file, transcribeOptions = {}) {
      const [{ streamTranscription }, { openRecording }] = await Promise.all([
        import('./client/transcription-stream.ts'),
        import('./client/open-recording.ts'),
      ]);
      const blob = file instanceof Blob ? file : file instanceof Uint8Array ? new Blob([Buffer.from(file)]) : await openRecording(file);
      return streamTranscription(client, model, blob, transcribeOptions);
    },
    jobs: {
      list: (filter) => findJobs(client, filter),
      async get(given) {
        const warnings: string[] = [];
        const { id } = await client.job(await findJob(client, given, newest, (line) => warnings.push(line)));
        return jobHandle(client, gridKey, id, warnings);
      },
      cancel: (ids) => Promise.allSettled(ids.map((id) => client.control(id, 'cancel'))),
      retry: (ids, how) => Promise.allSettled(ids.map((id) => jobHandle(client, gridKey, id).retry(how))),
    },
    erasures: {
      list: (filter) => client.erasures(filter),
      get: async (id) => client.erasure(await findErasure(client, id)),
      wait: async (id, { signal } = {}) => awaitErasure(client, await findErasure(client, id), signal),
    },
    notices: { list: client.notices, secret: async ({ tenant, rotate } = {}) => (await client.noticeSecret(tenant, rotate)).secret },
    environments: {
      list: () => client.environments(),
      get: async (id) => client.environment(await findEnvironment(client, id)),
      lock: (id) => findLock(client, id),
      delete: async (id) => void (await client.deleteEnvironment(await findEnvironment(client, id))),
    },
    models: {
      serve: (model, server, { cwd = '.' } = {}) => serveModel(client, model, server, cwd),
      remove: client.deleteModel,
      list: () => client.models(),
      get: (model) => client.model(model),
      set: (model, change) => client.configureModel(model, change),
      load: (model) => client.modelAction(model, 'load'),
      unload: (model) => client.modelAction(model, 'unload'),
    },
  };
}

function warningsOf({ leftOut, warnings }: PackedJob): string[] {
  return [...leftOut.map(({ path, reason }) => `left out: ${path} ${reason}`), ...warnings, ...takeScanCacheMessages()];
}

function checkOptions(options: ConnectOptions): ConnectOptions {
  const fix = "call connect({ url: 'http://127.0.0.1:7070', key: 'cg_…' })";
  if (typeof options !== 'object' || options === null) throw new GridError('BAD_CONFIGURATION', 'connect takes an object', { fix });
  const { url, key, pin, transport = 'http' } = options;
  if (typeof (url ?? '') !== 'string') throw new GridError('BAD_URL', 'expected the URL as a string', { path: 'url', fix });
  if (typeof (key ?? '') !== 'string') throw new GridError('UNAUTHENTICATED', 'expected the key as a string', { path: 'key', fix });
  if (transport !== 'http' && transport !== 'socket.io') {
    throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(transport)} is not a transport`, {
      path: 'transport',
      fix: "use 'http' or 'socket.io'",
    });
  }
  if (typeof (pin ?? '') !== 'string')
    throw new GridError('BAD_CONFIGURATION', 'expected the pin as a string', { path: 'pin', fix: 'give it as `corpgrid up` prints it' });
  return { url, key, pin, transport };
}

/** Renames a CLI flag in an error's path, such as `--url`, to the option of `connect`. */
function namingOption(error: unknown): unknown {
  if (!(error instanceof GridError) || error.path?.startsWith('--') !== true) return error;
  return new GridError(error.code, error.message, {
    path: error.path.slice(2),
    cause: error.cause,
    ...(error.fix !== undefined && { fix: error.fix }),
  });
}

async function serveModel(
  client: GridClient,
  name: string,
  { port, startSeconds, idleSeconds, serverModel, ...job }: ServerDefinition,
  cwd: string,
): ReturnType<Client['models']['serve']> {
  const [{ packDefinition }, { uploadJobs }] = await Promise.all([import('./client/pack-job.ts'), import('./client/submit-job.ts')]);
  const packed = await packDefinition(job, cwd, randomUUID(), { variables: process.env });
  await uploadJobs(client, [packed]).finally(() => packed.close());
  const model = await client.serveModel(name, {
    spec: packed.spec,
    port,
    startSeconds,
    idleSeconds,
    serverModel,
    timeoutSeconds: job.limits?.timeoutSeconds,
  });
  const { diskWarnings } = await import('./client/server-room.ts');
  return { ...model, warnings: [...warningsOf(packed), ...diskWarnings(packed.spec, await client.devices())] };
}
