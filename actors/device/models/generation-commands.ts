import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { StateHandlers } from '#runtime/actor/shared-handlers.ts';

import type { DeviceProtocol } from '../device.protocol.ts';
import type { DeviceParts } from '../device-parts.ts';

type Messages = 'generate' | 'compute' | 'cancelGeneration' | 'orphaned';

/**
 * An extreme repetition penalty rounds probabilities to 0, and an audit cannot rank those tokens when a grammar allows no others. Such a
 * completion is not signed, and so not audited, because honest devices would get strikes.
 */
function isAuditable({ sampling, grammar, toolUse }: GenerationRequest): boolean {
  const { penalty = 1 } = sampling.repetition ?? {};
  return (penalty >= 0.8 && penalty <= 2) || (grammar === undefined && toolUse === undefined);
}

/** The DeviceActor's handlers that start and cancel completions and model tasks. */
export const generationHandlers: Pick<StateHandlers<typeof DeviceProtocol, DeviceParts>, Messages> = {
  generate({ inference: { generations }, downlink: { send } }, order) {
    const { generation, model, request, tenant, pools, followsHang, owner, home, note, receipt, announceEnd, drafts } = order;
    const options = {
      ...(pools && { pools }),
      ...(followsHang === true && { followsHang }),
      ...(note !== undefined && { note }),
      ...(receipt && isAuditable(request) && { receipt }),
      ...(announceEnd && { announceEnd }),
      ...(drafts && { drafts }),
    };
    generations.begin(
      { owner, scope: { tenant, pools } },
      { type: 'generate', generation, model, ...request, tenant, ...options },
      send,
      home,
    );
  },
  compute({ inference: { generations }, downlink: { send } }, { generation, model, task, tenant, pools, followsHang, owner }) {
    const options = { ...(pools && { pools }), ...(followsHang === true && { followsHang }) };
    generations.begin({ owner, scope: { tenant, pools } }, { type: 'compute', generation, model, task, tenant, ...options }, send);
  },
  cancelGeneration({ inference: { generations }, downlink }, generation) {
    generations.close(generation);
    const wasUnsent = downlink.remove((m) => (m.type === 'generate' || m.type === 'compute') && m.generation === generation);
    if (!wasUnsent) downlink.send({ type: 'cancelGeneration', generation });
  },
  orphaned: ({ inference, downlink }, generation) => inference.generations.orphaned(generation, downlink.send),
};
