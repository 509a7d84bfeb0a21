import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { claimObjects } from '#actors/services/ownership/claim-objects.ts';
import type { PreviewModel } from '#contract/inference/model-fit.ts';
import type { JoinModel, PullModel, PullReport } from '#contract/inference/models.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { missingSpace } from './disk-space.ts';
import { downloadModel, type ModelDownload, storeFile } from './download-model.ts';
import type { HttpSession } from './http-session.ts';
import { type RemoteFile, resolveSource } from './hub-repository.ts';
import { inspectRemoteModel } from './inspect-remote.ts';
import type { ModelConverter } from './model-converter.ts';
import { ModelDownloadProtocol, type RemoteModel, type Uploader } from './model-download.protocol.ts';
import { checkContext, ModelRegistry, nameTaken, type RegistryServices, UPLOADED } from './model-registry.ts';
import { hubOf, type ModelSource, parseModelSource, withQuantization } from './model-source.ts';
import { deletePartialFiles, partialFile, sweepPartialFiles, workFolder } from './partial-files.ts';
import { refreshHeaders } from './refresh-headers.ts';
import { type ConversionPlace, inspectSafetensors, type SafetensorsRepository } from './safetensors-pull.ts';

export interface ModelDownloadArgs {
  readonly services: RegistryServices;
  readonly host: Host;
  /** The folder for partial downloads. */
  readonly folder: string;
  /** The free space on that folder's disk. */
  readonly freeBytes: () => Promise<number>;
  /** The URL of the model hub that `hf:` refers to. */
  readonly hubUrl: string | undefined;
  readonly hubToken?: string | undefined;
  readonly converter: ModelConverter;
  readonly randomId: () => string;
  readonly models: () => ModelsRef;
}

/** The most recent finished pulls remain readable. */
const MAX_FINISHED_PULLS = 50;
/** How long the partial files of a failed pull are kept for a retry. */
const PARTIAL_FILE_TTL_MS = 24 * 3_600_000;
const SWEEP_EVERY_MS = 60_000;
const REFRESH_RETRY_MS = 300_000;
/** Each preview may hold a header of up to 256 MiB in memory. */
const MAX_PREVIEWS = 4;

/**
 * A pull is downloading → checking → done, or failed; one of safetensors is also checking before its weights are downloaded. A failed
 * pull keeps its partial files, and the next pull of the same source resumes
 * them within a day; a cancelled pull fails and deletes them. A model is listed only once all its bytes are stored and its header is checked.
 */
export const modelDownloadActor = defineActor({
  protocol: ModelDownloadProtocol,
  start(context, { services, host, folder, freeBytes, hubUrl, hubToken, converter, randomId, models }: ModelDownloadArgs) {
    const { store, objects, log } = services;
    const registry = new ModelRegistry(services, context.clock, models);
    const hub = hubOf(hubUrl, hubToken);
    const pulls = new Map<string, PullReport>();
    /** The abort controllers of the running pulls. */
    const cancellers = new Map<string, AbortController>();
    /** The names under which the running previews keep their files. */
    const previews = new Set<string>();
    const stopping = new AbortController();
    context.onStop(() => stopping.abort(new Error('the coordinator stops')));
    // The sweep blocks the mailbox, so that no pull starts meanwhile.
    context.every(SWEEP_EVERY_MS, () => {
      const busy = new Set([...previews, ...[...pulls.values()].filter(isRunning).map(({ name }) => name)]);
      return sweepPartialFiles(folder, context.clock.wall() - PARTIAL_FILE_TTL_MS, busy).catch((error: unknown) =>
        log.warn({ error }, 'the leftovers of failed pulls were not deleted'),
      );
    });

    refresh();

    function refresh(): void {
      context.pipe(
        refreshHeaders(services, (row) => void models().stored(row)),
        (result) => {
          if (!result.ok || !result.value) context.after(REFRESH_RETRY_MS, refresh);
        },
      );
    }

    function runningPull(name: string): PullReport | undefined {
      return [...pulls.values()].find((p) => p.name === name && isRunning(p));
    }

    /**
     * The bytes of disk space that this pull lacks, after what earlier pulls will still write. A pull's copy into the object store counts in
     * full until that pull has finished.
     */
    async function missingFor(id: string, received: number, size: number): Promise<number> {
      const before = [...pulls.values()].slice(0, [...pulls.keys()].indexOf(id));
      return missingSpace(await freeBytes(), [...before.filter(isRunning), { ...pulls.get(id), received, size }]);
    }

    function update(id: string, change: Partial<PullReport>): PullReport {
      const known = pulls.get(id);
      if (known === undefined) throw new Error(`there is no pull ${id}`);
      const next = { ...known, ...change };
      pulls.set(id, next);
      return next;
    }

    function trim(): void {
      const finished = [...pulls.values()].filter((p) => !isRunning(p));
      for (const { id } of finished.slice(0, Math.max(0, finished.length - MAX_FINISHED_PULLS))) pulls.delete(id);
    }

    function sessionOf(signal: AbortSignal): HttpSession {
      return { hub, signal, after: (ms, run) => host.scheduler.after(ms, run), random: () => host.random() };
    }

    function placeOf(name: string): Omit<ConversionPlace, 'onStep'> {
      return { converter, partOf: (index) => partialFile(folder, name, index), workFolder: workFolder(folder, name) };
    }

    async function inspect({ source: text, quantize, withProjector = true }: PreviewModel): Promise<RemoteModel> {
      if (previews.size >= MAX_PREVIEWS)
        throw new GridError('BUSY', `${MAX_PREVIEWS} previews are running`, { fix: 'try again in a moment' });
      const source = withQuantization(parseModelSource(text, hub.url), quantize);
      // No model has a space in its name.
      const name = `preview ${randomId()}`;
      previews.add(name);
      try {
        const model = await inspectRemoteModel(sessionOf(stopping.signal), source, withProjector, placeOf(name));
        const downloads = [...[...pulls.values()].filter(isRunning), { ...model, received: 0 }];
        return { ...model, missingDiskBytes: missingSpace(await freeBytes(), downloads) };
      } finally {
        previews.delete(name);
        await deletePartialFiles(folder, name);
      }
    }

    async function fetchModel(
      id: string,
      signal: AbortSignal,
      wanted: PullModel & { name: string },
      source: ModelSource,
    ): Promise<StoredModelRow> {
      const session: HttpSession = {
        ...sessionOf(signal),
        onRateLimit: (ms) => void update(id, { resumesAt: ms === null ? undefined : context.clock.wall() + ms }),
      };
      const found = await resolveSource(session, source, wanted.asProjector);
      if ('files' in found) return register(session, wanted, fetchConverted(id, session, wanted, found));
      const { projector, ...remote } = found;
      const row = await fetchFile(id, session, wanted, remote);
      if (projector === undefined || wanted.withProjector === false || wanted.base !== undefined) return row;
      try {
        return await fetchFile(id, session, { source: wanted.source, name: row.name, asProjector: true }, projector);
      } catch (error) {
        if (signal.aborted) throw cancelled(`${row.name} is stored without its projector`);
        if (!(error instanceof GridError)) throw error;
        const reason = `${row.name} is stored without its projector ${projector.file}: ${error.message}`;
        // The projector may be unsupported, for example one for audio. The model still serves text.
        if (error.code === 'BAD_MODEL') update(id, { reason });
        else throw new GridError(error.code, reason, { fix: `pull it again with --projector ${wanted.source}`, cause: error });
        return row;
      }
    }

    async function fetchFile(
      id: string,
      session: HttpSession,
      wanted: PullModel & { name: string },
      { url, file: chosen }: RemoteFile,
    ): Promise<StoredModelRow> {
      const { name, sha256, base } = wanted;
      update(id, { state: 'downloading', received: 0, size: null, ...(chosen !== undefined && { file: chosen }) });
      const stored = downloadModel(session, {
        url,
        sha256,
        kind: wanted.asProjector === true ? 'projector' : base === undefined ? 'model' : 'adapter',
        partOf: placeOf(name).partOf,
        ...progressOf(id),
        onChecking: () => void update(id, { state: 'checking' }),
        store: storeObject,
      });
      return register(session, wanted, stored);
    }

    async function fetchConverted(
      id: string,
      session: HttpSession,
      { name, sha256, base, contextSize }: PullModel & { name: string },
      repository: SafetensorsRepository,
    ): Promise<ObjectRef> {
      if (base !== undefined)
        throw new GridError('BAD_REQUEST', `${repository.repository} holds a model, not an adapter`, { path: 'base' });
      const place = { ...placeOf(name), onStep: (step: string) => void update(id, { state: 'checking', step }) };
      try {
        const model = await inspectSafetensors(session, repository, place);
        checkContext(model.header, contextSize ?? null);
        update(id, { state: 'downloading', step: undefined, workBytes: model.workBytes });
        const file = await model.convert(progressOf(id));
        update(id, { step: undefined });
        return await storeFile(session, { sha256, store: storeObject }, file);
      } finally {
        // A retry uses only the downloads.
        await removeTree(place.workFolder);
      }
    }

    function progressOf(id: string): Pick<ModelDownload, 'missingSpace' | 'onProgress'> {
      return {
        missingSpace: (received, size) => missingFor(id, received, size),
        onProgress: (received, size) => void update(id, { received, size }),
      };
    }

    async function storeObject(bytes: AsyncIterable<Uint8Array>, ref: ObjectRef): Promise<void> {
      await store.recordObjects([ref], context.clock.wall());
      await objects.put(bytes, ref);
    }

    /** Registers a file once it is stored. Partial files remain only if a retry could use them. */
    async function register(
      { signal }: HttpSession,
      wanted: PullModel & { name: string },
      stored: Promise<ObjectRef>,
    ): Promise<StoredModelRow> {
      try {
        const row = await registry.add({ ...wanted, file: await stored }, wanted.source, signal);
        await deletePartialFiles(folder, wanted.name);
        return row;
      } catch (error) {
        if (error instanceof GridError && error.code === 'BAD_MODEL') await deletePartialFiles(folder, wanted.name);
        throw error;
      }
    }

    /** Joins the uploaded parts, and deletes them once the whole file is stored. After a failure, the sweep deletes them. */
    async function joinParts(id: string, signal: AbortSignal, { parts, tenant, ...wanted }: JoinModel & Uploader): Promise<StoredModelRow> {
      const { file } = wanted;
      const claimed = await claimObjects(services, { tenant }, parts, context.clock.wall());
      for (const part of parts) if (!claimed.has(part.sha256)) throw noPart(part);
      // A part that someone else claims after this time is not deleted.
      const wantedAt = context.clock.wall();
      await store.recordObjects([file], context.clock.wall());
      async function* whole(): AsyncGenerator<Uint8Array> {
        let received = 0;
        for (const part of parts) {
          const opened = await objects.open(part.sha256);
          if (opened === null) throw noPart(part);
          for await (const chunk of opened.stream as AsyncIterable<Uint8Array>) {
            signal.throwIfAborted();
            yield chunk;
            update(id, { received: (received += chunk.length) });
          }
        }
      }
      await objects.put(whole(), file);
      update(id, { state: 'checking' });
      const row = await registry.add(wanted, UPLOADED, signal);
      await registry.deleteUnused(
        parts.map(({ sha256 }) => sha256),
        wantedAt,
      );
      return row;
    }

    /** Starts `fetchRow`, which fetches and registers the model's file, unless the model is already stored or being pulled. */
    async function start(
      wanted: PullModel & { name: string },
      fetchRow: (id: string, signal: AbortSignal) => Promise<StoredModelRow>,
    ): Promise<PullReport> {
      const { source, name } = wanted;
      const running = runningPull(name);
      if (running !== undefined) {
        if (running.cancelled)
          throw new GridError('CONFLICT', `the last pull of ${name} is being cancelled`, { fix: 'try again in a moment' });
        if (running.source === source) return running;
        throw new GridError('CONFLICT', `another source is being pulled as ${name}`, { path: 'name', fix: 'give another name' });
      }
      // Checked before a download that may take an hour, and again after it.
      const base = await registry.baseOf(wanted);
      if (wanted.asProjector === true) await registry.modelOfProjector(wanted);
      const known = wanted.asProjector === true ? undefined : await registry.find(name);
      if (known !== undefined && !isWanted(known, wanted, base)) throw nameTaken(name);
      if (known !== undefined && (wanted.contextSize ?? known.contextSize) !== known.contextSize)
        await registry.register({ ...known, contextSize: wanted.contextSize ?? null });
      const id = randomId();
      const size = known?.size ?? null;
      const state = known === undefined ? 'downloading' : 'done';
      const report: PullReport = { id, source, name, state, received: size ?? 0, size, reason: null, fix: null };
      pulls.set(id, report);
      trim();
      if (known !== undefined) return report;
      const canceller = new AbortController();
      cancellers.set(id, canceller);
      const work = fetchRow(id, AbortSignal.any([stopping.signal, canceller.signal])).catch(async (error: unknown) => {
        if (!canceller.signal.aborted) throw error;
        await deletePartialFiles(folder, name);
        throw error instanceof GridError ? error : cancelled();
      });
      context.pipe(work, (result) => {
        cancellers.delete(id);
        // A cancellation that arrives while the model is being registered is too late.
        if (result.ok) update(id, { state: 'done', cancelled: undefined, received: result.value.size, size: result.value.size });
        else fail(id, result.error);
      });
      return report;
    }

    return {
      async pull(given) {
        const source = withQuantization(parseModelSource(given.source, hub.url), given.quantize);
        const wanted = { ...given, source: source.text, name: given.name ?? source.name };
        // Many owners publish a repository of the same name, so the name alone does not show that the model is already stored.
        if (
          'repository' in source &&
          given.asProjector !== true &&
          ((await registry.find(wanted.name))?.source ?? source.text) !== source.text
        )
          throw nameTaken(wanted.name);
        return start(wanted, (id, signal) => fetchModel(id, signal, wanted, source));
      },
      join(wanted) {
        const { name, file, base, scale, contextSize, asProjector } = wanted;
        // The hash distinguishes one upload from another.
        const source = `${UPLOADED} (${file.sha256.slice(0, 8)})`;
        return start({ source, name, sha256: file.sha256, base, scale, contextSize, asProjector }, (id, signal) =>
          joinParts(id, signal, wanted),
        );
      },
      pulls: () => [...pulls.values()],
      cancel(id) {
        const pull = pulls.get(id);
        if (pull === undefined || pull.cancelled) return pull ?? null;
        if (!isRunning(pull)) {
          const fix = pull.state === 'done' ? 'remove the model' : 'delete its partial files';
          throw new GridError('CONFLICT', `the pull of ${pull.name} has already ended`, {
            fix: `${fix} with \`corpgrid models rm ${pull.name}\``,
          });
        }
        cancellers.get(id)?.abort(cancelled());
        return update(id, { cancelled: true, resumesAt: undefined });
      },
      inspect: (wanted) => answerWhenDone(inspect(wanted)),
      add: (wanted) => answerWhenDone(registry.addUploaded(wanted)),
      async remove(name) {
        const hadPartialFiles = runningPull(name) === undefined && (await deletePartialFiles(folder, name));
        return (await registry.remove(name)) || hadPartialFiles;
      },
    };

    /** Other messages are handled while the work reads a file. */
    function answerWhenDone<T>(work: Promise<T>): T {
      return context.answerLater<T>((reply) =>
        context.pipe(work, (result) => (result.ok ? reply.resolve(result.value) : reply.reject(result.error))),
      );
    }

    function fail(id: string, error: unknown): void {
      log.warn({ pull: id, error }, 'a model could not be pulled');
      const listed = error instanceof GridError ? error : null;
      const reason = Refusal.is(error) ? error.message : 'the file could not be stored; see the coordinator’s log';
      update(id, { state: 'failed', step: undefined, reason, fix: listed?.fix ?? null, ...(listed !== null && { code: listed.code }) });
      trim();
    }
  },
});

function isRunning({ state }: PullReport): boolean {
  return state === 'downloading' || state === 'checking';
}

/** Whether the stored model is the requested one, as far as that is known without the file. */
function isWanted(known: StoredModelRow, { sha256, scale = 1 }: PullModel, base: StoredModelRow | null): boolean {
  if (base === null) return known.adapter === null && (sha256 ?? known.sha256) === known.sha256;
  const { adapter } = known;
  return adapter !== null && known.sha256 === base.sha256 && adapter.scale === scale && (sha256 ?? adapter.sha256) === adapter.sha256;
}

function cancelled(outcome?: string): GridError {
  return new GridError('MODEL_FAILED', `the pull was cancelled${outcome === undefined ? '' : `; ${outcome}`}`);
}

function noPart({ sha256 }: ObjectRef): GridError {
  return new GridError('OBJECT_MISSING', `part ${sha256} of the file is not in the store`, { path: 'parts', fix: 'upload it again' });
}
