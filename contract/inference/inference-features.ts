/** The agent understands `ChatImage.original`. */
export const CONVERTED_IMAGES = 'converted-images';

/** The agent understands `GenerationRequest.plainResults`. */
export const PLAIN_RESULTS = 'plain-results';

/** The agent reports where a model's layers are, if the plan asks for that. */
export const PLACEMENT_REPORTS = 'placement-reports';

/** The agent understands `GenerationRequest.chatRevision`, and the `instruction` of a rerank task. */
export const CHAT_REVISION_2 = 'chat-revision-2';

/** The agent checks a loaded model on the order `tryModel`. */
export const MODEL_TRIALS = 'model-trials';

/** The agent runs models of the architecture `onnx`, if ONNX Runtime exists for its platform. */
export const ONNX_MODELS = 'onnx-models';

/** The agent understands `LoadPlan.batchSize`. */
export const LARGE_BATCHES = 'large-batches';

/** The agent understands `GenerationRequest.replyRevision` and `GenerateMessage.mayLoseSpaces`, and detokenizes exactly. */
export const REPLY_REVISION_2 = 'reply-revision-2';

/** The agent understands `GenerationRequest.givenFields`. */
export const GIVEN_FIELDS = 'given-fields';

/** The agent understands `pools` in `generate` and `compute`, and has them in the scopes of its hello. */
export const PROMPT_POOLS = 'prompt-pools';

/** The agent understands `serverModel` of a model server, and reports `isContextAssumed`. */
export const SERVER_MODELS = 'server-models';

/** The agent understands `followsHang` in `generate` and `compute`. */
export const HANG_SUSPECTS = 'hang-suspects';
