import { checkModel, joinFiles } from '#actors/services/models/check-model.ts';
import type { PullModel } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';

import { type ChoiceInputs, withEngine } from './choose-engine.ts';
import { fileNameOf, probeParts } from './download-model.ts';
import { probe } from './download.ts';
import type { HttpSession } from './http-requests.ts';
import { resolveSource } from './hub-repository.ts';
import type { RemoteModel } from './model-download.protocol.ts';
import type { ModelSource } from './model-source.ts';
import { remoteFile } from './remote-file.ts';
import type { ConversionWorkspace } from './safetensors-pull.ts';

const TIMEOUT_SECONDS = 45;

/**
 * Reads and checks the header of a remote model with range requests. Only for safetensors does it write to `workspace`.
 *
 * @throws GridError BAD_MODEL; BAD_REQUEST for a bad source; MODEL_FAILED if the server fails or is too slow
 */
export async function inspectRemoteModel(
  session: HttpSession,
  source: ModelSource,
  { withProjector = true, engine, contextSize, sha256, machines }: Pick<PullModel, 'withProjector' | 'engine'> & ChoiceInputs,
  workspace: Omit<ConversionWorkspace, 'onStep'>,
): Promise<Omit<RemoteModel, 'missingDiskBytes'>> {
  const late = new AbortController();
  let step: string | undefined;
  const timer = session.after(TIMEOUT_SECONDS * 1_000, () => late.abort(timedOut(step)));
  const timed = { ...session, signal: AbortSignal.any([session.signal, late.signal]) };
  try {
    const found = await resolveSource(timed, source, { engine });
    if ('files' in found) {
      const onStep = (next: string): void => void (step = next);
      const chosen = await withEngine(
        timed,
        { ...found, contextSize, sha256, machines },
        { ...workspace, onStep },
        async (model, engineNote) => ({ ...model, engineNote }),
      );
      const { header, projector, size, workBytes, engineNote } = chosen;
      return { name: source.name, file: null, header, projector: withProjector ? projector : undefined, size, workBytes, engineNote };
    }
    const { url, file = null, projector: beside } = found;
    const parts = await probeParts(timed, url);
    const joined = await joinFiles(parts.map((part) => ({ name: fileNameOf(part.url), file: remoteFile(timed, part) })));
    const header = await checkModel(joined);
    const projector = beside === undefined || !withProjector ? undefined : { size: (await probe(timed, beside.url)).size };
    return { name: source.name, file, header, projector, size: joined.size + (projector?.size ?? 0) };
  } finally {
    timer.cancel();
  }
}

/** @param step what the converter was doing. An installation of its Python packages continues after the timeout. */
function timedOut(step: string | undefined): GridError {
  const what = `the header of the model could not be read within ${TIMEOUT_SECONDS} s`;
  if (step !== undefined)
    return new GridError('MODEL_FAILED', `${what}; the coordinator was still ${step}`, { fix: 'try again in a minute' });
  return new GridError('MODEL_FAILED', what, {
    fix: 'check the address and the coordinator’s HTTP proxy, or pull the model without a preview',
  });
}
