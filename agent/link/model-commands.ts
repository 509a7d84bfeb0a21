import type { GenerationLogs } from '#agent/models/generation-logs.ts';
import type { ModelsRef } from '#agent/models/models.protocol.ts';
import type { ToAgent } from '#contract/agent/agent-link.ts';
import type { StageCommand } from '#contract/agent/stage-link.ts';

type ModelCommand =
  | StageCommand
  | Extract<ToAgent, { type: 'loadModel' | 'unloadModel' | 'tryModel' | 'generate' | 'compute' | 'reattach' | 'cancelGeneration' }>;

/** Passes a command of the grid to this machine's models, or to their generation logs. */
export function tellModels(message: ModelCommand, models: ModelsRef, logs: GenerationLogs): void {
  switch (message.type) {
    case 'loadModel':
      models.load({ model: message.model, sha256: message.sha256, file: message.file, plan: message.plan, gpus: message.gpus });
      return;
    case 'unloadModel':
      models.unload(message.model);
      return;
    case 'tryModel':
      models.tryModel(message);
      return;
    case 'generate': {
      const {
        type: _type,
        generation,
        model,
        tenant,
        pools: _pools,
        note,
        receipt,
        announceEnd,
        drafts,
        followsHang,
        ...request
      } = message;
      models.generate({ generation, model, request, tenant, note, receipt, announceEnd, drafts, followsHang });
      return;
    }
    case 'compute': {
      const { generation, model, task, tenant, followsHang } = message;
      models.compute({ generation, model, task, tenant, followsHang });
      return;
    }
    case 'reattach':
      logs.reattach(message.generation);
      return;
    case 'cancelGeneration':
      logs.forget(message.generation);
      models.cancel(message.generation);
      return;
    default:
      models.stage(message);
  }
}
