import { badModelOf } from '#actors/services/models/check-model.ts';
import { llamaCppNote } from '#contract/inference/engine-note.ts';
import type { PullModel, PullReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { withEngine } from './choose-engine.ts';
import { downloadModel, type ModelDownload, storeFile } from './download-model.ts';
import type { HttpSession } from './http-requests.ts';
import { type RemoteFile, resolveSource } from './hub-repository.ts';
import { checkContext, type ModelRegistry, type Recommended } from './model-registry.ts';
import type { ModelSource } from './model-source.ts';
import { deletePartialFiles } from './partial-files.ts';
import { cancelled } from './pulls.ts';
import { type ConversionWorkspace, type InspectedModel, type SafetensorsRepository } from './safetensors-pull.ts';

/** What one pull works with, and how it reports its progress. */
export interface RunningPull {
  readonly session: HttpSession;
  readonly registry: ModelRegistry;
  /** The folder for partial downloads. */
  readonly folder: string;
  readonly workspace: Omit<ConversionWorkspace, 'onStep'>;
  readonly update: (change: Partial<PullReport>) => void;
  readonly progress: Pick<ModelDownload, 'missingSpace' | 'onProgress'>;
}

type NamedPull = PullModel & { name: string };
type StoredFiles = Recommended & { readonly file: ObjectRef; readonly projector?: ObjectRef | GridError };

/** Downloads, converts if necessary, and registers a model and its projector. */
export async function fetchModel(pull: RunningPull, wanted: NamedPull, source: ModelSource): Promise<StoredModelRow> {
  const { session, update } = pull;
  const found = await resolveSource(session, source, wanted);
  if ('files' in found) return register(pull, wanted, fetchConverted(pull, wanted, found));
  const { projector, ...remote } = found;
  const row = await fetchFile(pull, wanted, remote);
  update({ engineNote: llamaCppNote(row.header, 'its source is a GGUF file') });
  if (projector === undefined || wanted.withProjector === false || wanted.base !== undefined) return row;
  try {
    return await fetchFile(pull, { source: wanted.source, name: row.name, asProjector: true }, projector);
  } catch (error) {
    const fix = `pull it again with --projector ${wanted.source}`;
    if (session.signal.aborted) throw cancelled({ outcome: `${row.name} is stored without its projector`, fix });
    if (!(error instanceof GridError)) throw error;
    const reason = `${row.name} is stored without its projector ${projector.file}: ${error.message}`;
    // The projector may be unsupported, for example one for audio. The model still serves text.
    if (error.code === 'BAD_MODEL') update({ reason });
    else throw new GridError(error.code, reason, { fix, cause: error });
    return row;
  }
}

async function fetchFile(pull: RunningPull, wanted: NamedPull, { url, file: chosen }: RemoteFile): Promise<StoredModelRow> {
  const { session, workspace, progress, registry, update } = pull;
  const { sha256, base } = wanted;
  update({ state: 'downloading', received: 0, size: null, ...(chosen !== undefined && { file: chosen }) });
  const stored = downloadModel(session, {
    url,
    sha256,
    kind: wanted.asProjector === true ? 'projector' : base === undefined ? 'model' : 'adapter',
    partOf: workspace.partOf,
    ...progress,
    onChecking: () => update({ state: 'checking' }),
    store: registry.storeObject,
  });
  return register(
    pull,
    wanted,
    stored.then((file) => ({ file })),
  );
}

async function fetchConverted(
  pull: RunningPull,
  { sha256, base, contextSize, asProjector = false, withProjector = true }: NamedPull,
  repository: SafetensorsRepository,
): Promise<StoredFiles> {
  const { session, progress, registry, update } = pull;
  if (base !== undefined) throw new GridError('BAD_REQUEST', `${repository.repository} holds a model, not an adapter`, { path: 'base' });
  const workspace = { ...pull.workspace, onStep: (step: string) => update({ state: 'checking', step }) };
  async function convert(model: InspectedModel, engineNote?: string): Promise<StoredFiles> {
    checkContext(model.header, contextSize ?? null);
    if (asProjector && model.projector === undefined)
      throw new GridError('BAD_MODEL', `${repository.repository} is not a vision model`, { fix: 'give the projector’s file' });
    update({ state: 'downloading', step: undefined, workBytes: model.workBytes, engineNote });
    await model.downloadWeights(progress);
    const store = async (isProjector: boolean, expected?: string): Promise<ObjectRef> => {
      const file = await model.convert(isProjector);
      update({ step: undefined });
      return storeFile(session, { sha256: expected, store: registry.storeObject }, file);
    };
    const files = { file: await store(asProjector, sha256), sampling: model.header.sampling };
    if (asProjector || !withProjector || model.projector === undefined) return files;
    return { ...files, projector: await store(true).catch(badModelOf) };
  }
  try {
    const onWarning = (reason: string): void => update({ reason });
    return await withEngine(
      session,
      { ...repository, sha256, contextSize, machines: registry.expectedMachines, onWarning },
      workspace,
      convert,
    );
  } finally {
    // A retry uses only the downloads.
    await removeTree(workspace.workFolder);
  }
}

/** Registers a file once it is stored. Partial files remain only if a retry could use them. */
async function register(
  { session, registry, folder, update }: RunningPull,
  wanted: NamedPull,
  stored: Promise<StoredFiles>,
): Promise<StoredModelRow> {
  try {
    const { projector, ...model } = await stored;
    const row = await registry.add({ ...wanted, ...model }, wanted.source, session.signal);
    const add = (file: ObjectRef): Promise<unknown> => registry.add({ name: row.name, file, asProjector: true }, wanted.source);
    const added = projector instanceof GridError ? projector : projector && (await add(projector).catch(badModelOf));
    if (added instanceof GridError) update({ reason: `${row.name} is stored without its projector: ${added.message}` });
    await deletePartialFiles(folder, wanted.name);
    return row;
  } catch (error) {
    if (error instanceof GridError && error.code === 'BAD_MODEL') await deletePartialFiles(folder, wanted.name);
    throw error;
  }
}
