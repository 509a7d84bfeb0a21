import { answerWhenDone } from '#actors/answer-when-done.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import { ONNX } from '#contract/gguf/gguf-onnx.ts';
import type { PreviewModel } from '#contract/inference/model-fit.ts';
import type { PullModel, PullReport } from '#contract/inference/models.ts';
import { type Context, defineActor } from '#runtime/actor/actor.ts';
import type { Host } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { missingSpace } from './disk-space.ts';
import { fetchModel, type RunningPull } from './fetch-model.ts';
import type { HttpSession } from './http-requests.ts';
import { inspectRemoteModel } from './inspect-remote.ts';
import type { ModelConverter } from './model-converter.ts';
import { ModelDownloadProtocol, type RemoteModel } from './model-download.protocol.ts';
import { ModelRegistry, nameTaken, type RegistryServices, UPLOADED } from './model-registry.ts';
import { hubOf, parseModelSource, withQuantization } from './model-source.ts';
import { deletePartialFiles, partialFile, sweepPartialFiles, workFolder } from './partial-files.ts';
import { cancelled, Pulls } from './pulls.ts';
import { refreshHeaders } from './refresh-headers.ts';
import type { ConversionWorkspace } from './safetensors-pull.ts';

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

/** How long the partial files of a failed pull are kept for a retry. */
const PARTIAL_FILE_TTL_MS = 24 * 3_600_000;
const SWEEP_EVERY_MS = 60_000;
const REFRESH_RETRY_MS = 300_000;
/** Each preview may hold a header of up to 256 MiB in memory. */
const MAX_PREVIEWS = 4;

/** Runs pulls (pulls.ts has their states) and previews. A model is listed only once all its bytes are stored and its header is checked. */
export const modelDownloadActor = defineActor({
  protocol: ModelDownloadProtocol,
  start(context, { services, host, folder, freeBytes, hubUrl, hubToken, converter, randomId, models }: ModelDownloadArgs) {
    const { log } = services;
    const registry = new ModelRegistry(services, context.clock, models);
    const hub = hubOf(hubUrl, hubToken);
    const pulls = new Pulls();
    /** The names under which the running previews keep their files. */
    const previews = new Set<string>();
    const stopping = new AbortController();
    context.onStop(() => stopping.abort(new Error('the coordinator stops')));
    // The sweep blocks the mailbox, so that no pull starts meanwhile.
    context.every(SWEEP_EVERY_MS, () => {
      const busy = new Set([...previews, ...pulls.running.map(({ name }) => name)]);
      return sweepPartialFiles(folder, context.clock.wall() - PARTIAL_FILE_TTL_MS, busy).catch((error: unknown) =>
        log.warn({ error }, 'the leftovers of failed pulls were not deleted'),
      );
    });

    refreshUntilDone(context, () => refreshHeaders(services, (row) => void models().stored(row)));

    function sessionOf(signal: AbortSignal): HttpSession {
      return { hub, signal, after: (ms, run) => host.scheduler.after(ms, run), random: () => host.random() };
    }

    function workspaceOf(name: string): Omit<ConversionWorkspace, 'onStep'> {
      return { converter, partOf: (index) => partialFile(folder, name, index), workFolder: workFolder(folder, name) };
    }

    async function inspect({ source: text, quantize, ...wanted }: PreviewModel): Promise<RemoteModel> {
      if (previews.size >= MAX_PREVIEWS)
        throw new GridError('BUSY', `a coordinator previews at most ${MAX_PREVIEWS} model pulls at once`, { fix: 'try again in a moment' });
      const source = withQuantization(parseModelSource(text, hub.url), quantize);
      // No model has a space in its name.
      const name = `preview ${randomId()}`;
      previews.add(name);
      try {
        const model = await inspectRemoteModel(
          sessionOf(stopping.signal),
          source,
          { ...wanted, machines: registry.expectedMachines },
          workspaceOf(name),
        );
        const downloads = [...pulls.running, { ...model, received: 0 }];
        return { ...model, missingDiskBytes: missingSpace(await freeBytes(), downloads) };
      } finally {
        previews.delete(name);
        await deletePartialFiles(folder, name);
      }
    }

    function runningPull(id: string, name: string, signal: AbortSignal): RunningPull {
      const update = (change: Partial<PullReport>): void => void pulls.update(id, change);
      const onRateLimit = (ms: number | null): void => update({ resumesAt: ms === null ? undefined : context.clock.wall() + ms });
      const progress: RunningPull['progress'] = {
        missingSpace: (received, size) => pulls.missingSpace(id, { received, size }, freeBytes),
        onProgress: (received, size) => update({ received, size }),
      };
      return { session: { ...sessionOf(signal), onRateLimit }, registry, folder, workspace: workspaceOf(name), update, progress };
    }

    /** Starts `fetchRow`, which fetches and registers the model's file, unless the model is already stored or being pulled. */
    async function start(
      wanted: PullModel & { name: string },
      fetchRow: (id: string, signal: AbortSignal) => Promise<StoredModelRow>,
    ): Promise<PullReport> {
      const { source, name } = wanted;
      const running = pulls.runningFrom(source, name);
      if (running !== undefined) return registry.limit(wanted).then(() => running);
      // Checked before a download that may take an hour, and again after it.
      const base = await registry.baseOf(wanted);
      await registry.checkLimits(wanted);
      if (wanted.asProjector === true) await registry.modelOfProjector(wanted);
      const known = wanted.asProjector === true ? undefined : await registry.find(name);
      if (known === undefined && wanted.asProjector !== true) await registry.checkName(name);
      if (known !== undefined && !isWanted(known, wanted, base)) throw nameTaken(name);
      if (known !== undefined) await registry.limit(wanted);
      if (known !== undefined && wanted.contextSize !== undefined && wanted.contextSize !== known.contextSize)
        await registry.register({ ...known, contextSize: wanted.contextSize });
      const id = randomId();
      const size = known?.size ?? null;
      const state = known === undefined ? 'downloading' : 'done';
      const report: PullReport = { id, source, name, state, received: size ?? 0, size, reason: null, fix: null };
      pulls.add(report);
      if (known !== undefined) return report;
      const cancellation = pulls.cancellation(id);
      const work = fetchRow(id, AbortSignal.any([stopping.signal, cancellation])).catch(async (error: unknown) => {
        if (!cancellation.aborted) throw error;
        await deletePartialFiles(folder, name);
        throw error instanceof GridError ? error : cancelled();
      });
      context.pipe(work, (result) => {
        if (result.ok) return pulls.done(id, result.value.size);
        log.warn({ pull: id, error: result.error }, 'a model could not be pulled');
        pulls.failed(id, result.error);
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
        return start(wanted, async (id, signal) => {
          const row = await fetchModel(runningPull(id, wanted.name, signal), wanted, source);
          if (wanted.trial === true) await registry.startTrial(row.name);
          return row;
        });
      },
      join(wanted) {
        const { file } = wanted;
        // The hash distinguishes one upload from another.
        const source = `${UPLOADED} (${file.sha256.slice(0, 8)})`;
        return start({ ...wanted, source, sha256: file.sha256 }, (id, signal) =>
          registry.addParts(wanted, signal, (change) => void pulls.update(id, change)),
        );
      },
      pulls: () => pulls.all,
      cancel: (id) => pulls.cancel(id),
      dismiss: (id) => pulls.dismiss(id),
      inspect: (wanted) => answerWhenDone(context, inspect(wanted), (model) => model),
      add: (wanted) => answerWhenDone(context, registry.addUploaded(wanted), (row) => row),
      async remove(name) {
        const hadPartialFiles = !pulls.running.some((pull) => pull.name === name) && (await deletePartialFiles(folder, name));
        return (await registry.remove(name)) || hadPartialFiles;
      },
    };
  },
});

function refreshUntilDone(context: Context<typeof ModelDownloadProtocol>, refresh: () => Promise<boolean>): void {
  context.pipe(refresh(), (result) => {
    if (!result.ok || !result.value) context.after(REFRESH_RETRY_MS, () => refreshUntilDone(context, refresh));
  });
}

/** Whether the stored model is the requested one, as far as that is known without the file. */
function isWanted(known: StoredModelRow, { sha256, scale = 1, engine }: PullModel, base: StoredModelRow | null): boolean {
  if (engine !== undefined && (engine === 'onnx') !== (known.header.architecture === ONNX)) return false;
  if (base === null) return known.adapter === null && (sha256 ?? known.sha256) === known.sha256;
  const { adapter } = known;
  return adapter !== null && known.sha256 === base.sha256 && adapter.scale === scale && (sha256 ?? adapter.sha256) === adapter.sha256;
}
