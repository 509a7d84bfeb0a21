import { type Effort, TooComplex } from './effort.ts';
import type { Container, Scalar, ValueShape } from './value-shape.ts';

/**
 * An upper bound on a grammar's work per token.
 *
 * llama.cpp keeps one stack for each way to parse the text so far, and a token costs the square of their number. Branches of a union that begin
 * alike multiply the stacks at each level of nesting, so a small recursive schema can need millions. In JSON all parses are at the same place of
 * the document, so it is enough to follow which rules can describe one value at the same time, and by how many parse paths each.
 */

export const MAX_PARSE_PATHS = 1_024;

/** Rules that can describe one value at the same time, each with the number of paths that lead to it. */
type Rules = ReadonlyMap<string, number>;

/** A place between the members of a container. */
interface Cursor {
  readonly rule: string;
  readonly container: Container;
  /** Index of the next member. */
  readonly at: number;
  readonly paths: number;
}

/** A cursor that has read a member's name: `value` is the rule of that member's value. */
interface Step {
  readonly value: string;
  readonly next: Cursor;
}

/**
 * Whether no text has more than MAX_PARSE_PATHS parses under `root`. Also false when the check would exceed `effort`.
 *
 * @param shapes of every rule that describes a JSON value
 */
export function hasBoundedPaths(shapes: ReadonlyMap<string, ValueShape>, root: string, effort: Effort): boolean {
  try {
    new PathSearch(shapes, effort).run(root);
    return true;
  } catch (error) {
    if (error instanceof TooComplex) return false;
    throw error;
  }
}

class PathSearch {
  readonly #shapes: ReadonlyMap<string, ValueShape>;
  readonly #effort: Effort;
  readonly #seen = new Set<string>();
  readonly #pendingVisits: (() => void)[] = [];
  readonly #leaves = new Map<string, ReadonlyMap<string, Container | Scalar>>();

  constructor(shapes: ReadonlyMap<string, ValueShape>, effort: Effort) {
    this.#shapes = shapes;
    this.#effort = effort;
  }

  /** @throws TooComplex */
  run(root: string): void {
    this.#value(new Map([[root, 1]]));
    for (const visit of this.#pendingVisits) visit();
  }

  #enqueueOnce(parts: readonly string[], visit: () => void): void {
    this.#effort.spend(parts.length);
    const key = parts.toSorted().join();
    if (this.#seen.has(key)) return;
    this.#seen.add(key);
    this.#pendingVisits.push(visit);
  }

  /** A rule that several branches of a union lead to counts once: the engine merges equal stacks. */
  #leavesOf(rule: string): ReadonlyMap<string, Container | Scalar> {
    let leaves = this.#leaves.get(rule);
    if (leaves === undefined) {
      const found = new Map<string, Container | Scalar>();
      const names = new Set([rule]);
      for (const name of names) {
        const shape = this.#shapes.get(name);
        if (shape === undefined) throw new Error(`the rule ${name} has no recorded shape`);
        if (shape.type !== 'union') found.set(name, shape);
        else for (const branch of shape.branches) names.add(branch);
        this.#effort.spend(shape.type === 'union' ? shape.branches.length : 0);
      }
      this.#leaves.set(rule, (leaves = found));
    }
    this.#effort.spend(leaves.size);
    return leaves;
  }

  #value(rules: Rules): void {
    this.#enqueueOnce(
      Array.from(rules, ([rule, paths]) => `${rule}*${paths}`),
      () => {
        const cursors: Cursor[] = [];
        let total = 0;
        for (const [name, paths] of rules) {
          for (const [rule, shape] of this.#leavesOf(name)) {
            total += 'members' in shape ? paths : paths * shape.paths;
            if ('members' in shape) cursors.push({ rule, container: shape, at: 0, paths });
          }
        }
        checkPaths(total);
        for (const ofOneType of Map.groupBy(cursors, ({ container }) => container.type).values()) this.#members(ofOneType);
      },
    );
  }

  #members(given: readonly Cursor[]): void {
    const merged = new Map<string, Cursor>();
    for (const cursor of given) {
      const key = `${cursor.rule}@${cursor.at}`;
      merged.set(key, { ...cursor, paths: cursor.paths + (merged.get(key)?.paths ?? 0) });
    }
    const cursors = [...merged.values()];
    const [only] = cursors;
    this.#enqueueOnce(
      Array.from(merged, ([key, { paths }]) => `${key}*${paths}`),
      () => (only !== undefined && cursors.length === 1 ? this.#visitSingleContainer(only) : this.#visitCompetingContainers(cursors)),
    );
  }

  /** No other container fits the text, so the order of the remaining members does not matter. */
  #visitSingleContainer({ container: { members, other }, at, paths }: Cursor): void {
    let optional = 0;
    for (const { rule, isRequired } of members.slice(at)) {
      checkPaths(paths * (optional + 1));
      optional = isRequired ? 0 : optional + 1;
      this.#value(new Map([[rule, paths]]));
    }
    if (other !== undefined) this.#value(new Map([[other, paths]]));
  }

  #visitCompetingContainers(cursors: readonly Cursor[]): void {
    const byName = new Map<string, Step[]>();
    const unnamed: Step[] = [];
    let total = 0;
    for (const cursor of cursors) {
      const { members, other } = cursor.container;
      let mayEnd = true;
      for (let at = cursor.at, member = members[at]; mayEnd && member !== undefined; member = members[++at]) {
        append(byName, member.name, { value: member.rule, next: { ...cursor, at: at + 1 } });
        checkPaths((total += cursor.paths));
        mayEnd = !member.isRequired;
      }
      if (mayEnd && other !== undefined) unnamed.push({ value: other, next: { ...cursor, at: members.length } });
    }
    for (const [name, steps] of byName) {
      this.#effort.spend(unnamed.reduce((sum, { next }) => sum + next.container.members.length, 0));
      // An additional property never has the name of a declared one.
      this.#step([...steps, ...unnamed.filter(({ next }) => next.container.members.every((member) => member.name !== name))]);
    }
    if (unnamed.length > 0) this.#step(unnamed);
  }

  /** Reads one value. Only the containers that allow the same value go on together, which is how a discriminator ends an ambiguity. */
  #step(steps: readonly Step[]): void {
    const rules = new Map<string, number>();
    const byType = new Map<string, Cursor[]>();
    const byLiteral = new Map<string, Cursor[]>();
    for (const { value, next } of steps) {
      rules.set(value, (rules.get(value) ?? 0) + next.paths);
      for (const leaf of this.#leavesOf(value).values()) {
        const values = 'values' in leaf ? (leaf.values ?? []) : [];
        this.#effort.spend(values.length);
        if (leaf.type !== 'literal') append(byType, leaf.type, next);
        for (const text of values) append(byLiteral, text, next);
      }
    }
    this.#value(rules);
    for (const cursors of byType.values()) this.#members([...new Set(cursors)]);
    for (const [text, cursors] of byLiteral) this.#members([...new Set([...cursors, ...(byType.get(typeOf(text)) ?? [])])]);
  }
}

function checkPaths(paths: number): void {
  if (paths > MAX_PARSE_PATHS) throw new TooComplex();
}

function append<T>(lists: Map<string, T[]>, key: string, item: T): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}

function typeOf(json: string): string {
  if (/^[-\d]/.test(json)) return 'number';
  return { '"': 'string', '{': 'object', '[': 'array' }[json.charAt(0)] ?? 'literal';
}
