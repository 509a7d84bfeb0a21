import { unsupportedParameter } from './bad-request.ts';

/** Fields that an API defines, that would change the answer, and that the grid does not apply. Each dialect lists its own. */

/**
 * What to do instead, and the values that ask for nothing. Without such values, those are false, 0, and empty strings, lists and objects.
 */
type Rule = readonly [advice: string, neutral?: readonly unknown[]];
/** By path without indices, such as `messages[].audio`. */
export type RefusedFields = Readonly<Record<string, Rule>>;

export const LEAVE_OUT = 'Leave it out.';
const USE_SAMPLERS = "Use 'temperature', 'top_k', 'top_p', 'min_p' or the penalties.";

/** @param names separated by whitespace */
export function refusing(names: string, ...rule: Rule): RefusedFields {
  return Object.fromEntries(names.split(/\s+/).map((name) => [name, rule]));
}

/** The fields that turn on a sampler of llama.cpp. Its other settings, such as `mirostat_tau`, have no effect without them. */
export const SAMPLERS: RefusedFields = {
  ...refusing('mirostat dry_multiplier xtc_probability dynatemp_range samplers', USE_SAMPLERS),
  ...refusing('typical_p tfs_z min_keep', USE_SAMPLERS, [0, 1]),
  ...refusing('top_n_sigma adaptive_target', USE_SAMPLERS, [-1, 0]),
};

function isEmpty(value: unknown): boolean {
  return typeof value === 'object' && value !== null ? Object.keys(value).length === 0 : !value;
}

/** @param param the field's place in the request @throws BadChatRequest if the field is refused with this value */
export function checkUnapplied(refused: RefusedFields, name: string, value: unknown, param = name): void {
  const [advice, neutral] = (Object.hasOwn(refused, name) && refused[name]) || [];
  if (advice !== undefined && !(neutral?.includes(value) ?? isEmpty(value))) throw unsupportedParameter(param, advice);
}
