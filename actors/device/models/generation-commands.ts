import { HANG_SUSPECTS, REPLY_REVISION_2 } from '#contract/inference/inference-features.ts';
import { DRAFTS } from '#contract/inference/drafts.ts';
import { EARLY_ENDS, PROMPT_REPORTS } from '#contract/inference/generation.ts';
import type { StateHandlers } from '#runtime/actor/shared-handlers.ts';

import {
  canAudit,
  GENERATION_2,
  lacksSearchTasks,
  lacksTokenizer,
  promptScopeFor,
  receiptOrderFor,
  requestFor,
  taskFor,
} from './inference-features.ts';
import type { DeviceProtocol } from '../device.protocol.ts';
import type { DeviceParts } from '../device-parts.ts';
import { refuse, refuseAsTooOld } from './open-generations.ts';

type Messages = 'generate' | 'compute' | 'cancelGeneration' | 'orphaned';

function sharedOptions(
  { tenant, pools, followsHang }: Parameters<typeof promptScopeFor>[0] & { readonly followsHang?: boolean },
  features: Parameters<typeof promptScopeFor>[1],
): ReturnType<typeof promptScopeFor> & { followsHang?: true } {
  return { ...promptScopeFor({ tenant, pools }, features), ...(followsHang === true && features.has(HANG_SUSPECTS) && { followsHang }) };
}

/** The DeviceActor's handlers that start and cancel completions and model tasks, in the form that the agent's version accepts. */
export const generationHandlers: Pick<StateHandlers<typeof DeviceProtocol, DeviceParts>, Messages> = {
  generate({ inference: { generations }, downlink: { send }, status: { features } }, order) {
    const { generation, model, request, tenant, pools, owner, home, note, receipt, announceEnd, drafts } = order;
    const adapted = requestFor(request, features);
    if (adapted === null) return refuseAsTooOld(generation, owner);
    const options = {
      ...sharedOptions(order, features),
      ...(note !== undefined && features.has(GENERATION_2) && { note }),
      ...(request.messages !== undefined && features.has(PROMPT_REPORTS) && { reportsPrompt: true as const }),
      ...(receipt && receiptOrderFor(request, features)),
      ...(announceEnd === true && features.has(EARLY_ENDS) && { announceEnd }),
      ...(drafts === true && features.has(DRAFTS) && { drafts }),
      ...(request.replyRevision === undefined && features.has(REPLY_REVISION_2) && { mayLoseSpaces: true as const }),
    };
    generations.begin(
      { owner, scope: { tenant: tenant ?? '', pools } },
      { type: 'generate', generation, model, ...adapted, ...options },
      send,
      home,
    );
  },
  compute({ inference: { generations }, downlink: { send }, status: { features } }, order) {
    const { generation, model, task, tenant, pools, owner } = order;
    if (lacksTokenizer(task, features) || lacksSearchTasks(task, features)) return refuseAsTooOld(generation, owner);
    if (task.kind === 'audit' && !canAudit(task.request, features, task))
      return refuse(generation, owner, 'UNSUPPORTED', 'the agent of the device is too old for audits');
    generations.begin(
      { owner, scope: { tenant: tenant ?? '', pools } },
      { type: 'compute', generation, model, task: taskFor(task, features), ...sharedOptions(order, features) },
      send,
    );
  },
  cancelGeneration({ inference: { generations }, downlink }, generation) {
    generations.close(generation);
    const wasUnsent = downlink.remove((m) => (m.type === 'generate' || m.type === 'compute') && m.generation === generation);
    if (!wasUnsent) downlink.send({ type: 'cancelGeneration', generation });
  },
  orphaned: ({ inference, downlink }, generation) => inference.generations.orphaned(generation, downlink.send),
};
