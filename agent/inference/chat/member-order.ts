import { either, type Gbnf } from '#contract/inference/grammar/gbnf.ts';

/** Grammars for a list of members, such as the arguments of a call, whose order the model chooses. */

export interface MemberRules {
  readonly required: readonly string[];
  readonly optional: readonly string[];
  /** The rule of a member that the schema does not name; undefined if there can be none. */
  readonly other: string | undefined;
}

/** A grammar remembers which members were written with one rule per subset of them, so it can track only a few. */
const MAX_TRACKED_MEMBERS = 5;

/** Rules for optional members, which may repeat: `any` matches one, `many` is a quantifier, and `more` matches a separated run. */
function looseRules(gbnf: Gbnf, { optional, other }: MemberRules, separator: string): { any: string; more: string; many: string } | null {
  const rules = other === undefined ? optional : [...optional, other];
  if (rules.length === 0) return null;
  const many = other === undefined ? `{0,${Math.min(optional.length, 200)}}` : '*';
  const any = gbnf.rule('optional', either(rules));
  return { any, many, more: gbnf.rule('more', `(${separator} ${any})${many}`) };
}

/** Required members keep their order, and optional members may appear anywhere. */
export function requiredInOrder(gbnf: Gbnf, members: MemberRules, separator: string): string {
  const { required } = members;
  const loose = looseRules(gbnf, members, separator);
  if (loose === null) return required.join(` ${separator} `) || '""';
  const { any, more, many } = loose;
  if (required.length === 0) return `(${any} ${more})?`;
  return `(${any} ${separator})${many} ${required.map((member) => `${member} ${more}`).join(` ${separator} `)}`;
}

/**
 * Every required member comes once, in any order. With more than MAX_TRACKED_MEMBERS members an optional one may repeat, and with more than
 * MAX_TRACKED_MEMBERS required ones those keep their order, which loses no member.
 */
export function inAnyOrder(gbnf: Gbnf, members: MemberRules, separator: string): string {
  const { required, optional } = members;
  const tracksAll = required.length + optional.length <= MAX_TRACKED_MEMBERS;
  const tracked = tracksAll ? [...required, ...optional] : required;
  if (tracked.length === 0 || tracked.length > MAX_TRACKED_MEMBERS) return requiredInOrder(gbnf, members, separator);
  const loose = looseRules(gbnf, tracksAll ? { ...members, optional: [] } : members, separator);
  // A set of tracked members is a bit mask, and the required ones have the low bits.
  const mayEnd = (left: number): boolean => left % 2 ** required.length === 0;
  /** For each set of members that are left: the grammar of what follows a member. */
  const rests = [loose?.more ?? ''];
  const nextOf = (left: number): string =>
    either(tracked.flatMap((member, at) => (left & (1 << at) ? [`${member} ${rests[left ^ (1 << at)]}`] : [])));
  const all = 2 ** tracked.length - 1;
  for (let left = 1; left < all; left++)
    rests.push(gbnf.rule('rest', `${loose?.more ?? ''} (${separator} ${nextOf(left)})${mayEnd(left) ? '?' : ''}`));
  if (loose === null) return `(${nextOf(all)})${mayEnd(all) ? '?' : ''}`;
  const list = `(${loose.any} ${separator})${loose.many} ${nextOf(all)}`;
  return mayEnd(all) ? `(${list} | ${loose.any} ${loose.more})?` : list;
}
