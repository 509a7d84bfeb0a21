import { Environment, Interpreter, Template } from '@huggingface/jinja';

import { ExactNumber, isRecord } from '#contract/json-value.ts';

/**
 * Renders chat templates. They are written for Python's Jinja, and `@huggingface/jinja` lacks some of its behaviour: undefined values in
 * operators, Python's spelling of printed values, and a few filters and methods. This file adds those.
 */

export type Render = (variables: Readonly<Record<string, unknown>>) => string;

/** Some templates are quadratic in the number of messages, and rendering blocks the model's other completions. */
const MAX_STEPS = 10_000_000;

export class TemplateTooSlow extends Error {}

interface Value {
  readonly type: string;
  readonly value: unknown;
  readonly builtins?: ReadonlyMap<string, Value>;
}

/** The fields of the library's syntax nodes that are read here. */
interface Node {
  readonly type: string;
  readonly value?: unknown;
  readonly operator?: { readonly value: string };
  readonly left?: Node;
  readonly right?: Node;
  readonly object?: Node;
  readonly property?: Node;
  readonly computed?: boolean;
  readonly callee?: Node;
  readonly args?: readonly Node[];
  readonly iterable?: Node;
  readonly lhs?: Node;
  readonly operand?: Node;
  readonly test?: Node;
  readonly negate?: boolean;
}

/** The library declares some of these methods as private. Its version is pinned, and the template tests cover each of them. */
interface Evaluator {
  evaluate(node: Node | undefined, scope: Environment): Value;
  evaluateBlock(nodes: readonly Node[], scope: Environment): Value;
  applyFilter(operand: Value, filter: Node, scope: Environment): Value;
}
const LibraryInterpreter = Interpreter as unknown as new (scope: Environment) => Evaluator;

const NO_OUTPUT = new Set(['Set', 'Macro', 'Comment']);
const TEXT_FILTERS = new Set(['trim', 'upper', 'lower', 'title', 'capitalize', 'replace', 'indent']);
const LIST_FILTERS = new Set(['length', 'list', 'items', 'dictsort', 'join', 'selectattr', 'rejectattr', 'map']);

function wrap(value: unknown): Value {
  return new Environment().set('value', value);
}

/** Puts back each `ExactNumber`, which the library has taken for a mapping. */
function withNumbers(wrapped: Value, given: unknown): Value {
  if (given instanceof ExactNumber) return Object.assign(wrap(Number(given)), { value: given });
  if (Array.isArray(given)) return Object.assign(wrapped, { value: itemsOf(wrapped)?.map((item, at) => withNumbers(item, given[at])) });
  const members = wrapped.value as Map<string, Value>;
  if (isRecord(given)) for (const [key, item] of members) members.set(key, withNumbers(item, given[key]));
  return wrapped;
}

function list(items: readonly Value[]): Value {
  return Object.assign(wrap([]), { value: items });
}

/** A node for a value that has been evaluated already. */
function constant(value: Value): Node {
  return { type: 'Constant', value };
}

function itemsOf({ value }: Value): Value[] | undefined {
  return Array.isArray(value) ? (value as Value[]) : undefined;
}

/** Python's `str`. */
function pythonStr(given: Value): string {
  if (given.type === 'UndefinedValue') return '';
  return typeof given.value === 'string' ? given.value : pythonRepr(given);
}

/** Python's `repr`. */
function pythonRepr(given: Value): string {
  const { value } = given;
  if (value === null || value === undefined) return 'None';
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (typeof value === 'number') return given.type === 'FloatValue' && Number.isInteger(value) ? value.toFixed(1) : String(value);
  if (value instanceof ExactNumber) return String(value);
  if (typeof value === 'string') return quoted(value);
  if (value instanceof Map)
    return `{${Array.from(value as Map<string, Value>, ([key, item]) => `${quoted(key)}: ${pythonRepr(item)}`).join(', ')}}`;
  return `[${(itemsOf(given) ?? []).map(pythonRepr).join(', ')}]`;
}

function quoted(text: string): string {
  const json = JSON.stringify(text);
  if (text.includes("'") && !text.includes('"')) return json;
  return `'${json.slice(1, -1).replaceAll(/\\.|'/g, (part) => (part === '\\"' ? '"' : part === "'" ? "\\'" : part))}'`;
}

/** Applies a binary operator as Python does. Returns undefined for the cases that are left to the library. */
function applyOperator(operator: string, left: Value, right: Value): unknown {
  if (operator === '~') return pythonStr(left) + pythonStr(right);
  if (operator === '+' && [left, right].some(({ value }) => typeof value === 'string')) {
    if ([left, right].some(({ value }) => value instanceof Map)) throw new TypeError('a mapping cannot be added to a string');
    if ([left, right].some(({ value }) => value == null)) return pythonStr(left.value == null ? right : left);
  }
  if (operator === '*' && typeof left.value === 'string' && typeof right.value === 'number') return left.value.repeat(right.value);
  if (['in', 'not in'].includes(operator) && (left.value == null || right.value == null))
    return (itemsOf(right)?.some(({ type }) => type === left.type) ?? false) === (operator === 'in');
  if (['==', '!='].includes(operator) && [left, right].every(({ value }) => typeof value === 'object' && value !== null))
    return (pythonRepr(left) === pythonRepr(right)) === (operator === '==');
  return undefined;
}

/** Calls a method of a list or a string as Python does. Returns undefined for the cases that are left to the library. */
function callMethod(name: unknown, object: Value, args: () => Value[]): Value | undefined {
  const items = itemsOf(object);
  if (items !== undefined && name === 'append') {
    items.push(...args());
    return wrap(null);
  }
  if (items !== undefined && name === 'pop') return items.splice(Number(args()[0]?.value ?? -1), 1)[0] ?? wrap(undefined);
  if (typeof object.value !== 'string') return undefined;
  if (name === 'join')
    return wrap(
      args()
        .flatMap((given) => itemsOf(given) ?? [])
        .map(pythonStr)
        .join(object.value),
    );
  if (name !== 'format') return undefined;
  const values = args().map(pythonStr);
  return wrap(object.value.replaceAll('{}', () => values.shift() ?? ''));
}

class PythonInterpreter extends LibraryInterpreter {
  readonly #numericKeyPairs = new Map<Value, Value>();
  stepsLeft = MAX_STEPS;

  override evaluate(node: Node | undefined, scope: Environment): Value {
    if (--this.stepsLeft < 0) throw new TemplateTooSlow('the conversation is too long for the template; send fewer messages');
    switch (node?.type) {
      case 'Constant':
        return node.value as Value;
      case 'BinaryExpression':
        return this.#binary(node, scope);
      case 'MemberExpression':
        return this.#member(node, scope);
      case 'CallExpression':
        return this.#call(node, scope);
      case 'For':
        return super.evaluate({ ...node, iterable: this.#iterable(node.iterable, scope) }, scope);
      case 'ObjectLiteral':
        return this.#mapping(node, scope);
      case 'TestExpression':
        return node.test?.value === 'iterable'
          ? super.evaluate({ ...node, test: { type: 'Identifier', value: 'sequence' } }, scope)
          : super.evaluate(node, scope);
      default:
        return super.evaluate(node, scope);
    }
  }

  override evaluateBlock(nodes: readonly Node[], scope: Environment): Value {
    let text = '';
    for (const node of nodes) {
      const result = this.evaluate(node, scope);
      if (!NO_OUTPUT.has(node.type) && result.value != null) text += pythonStr(result);
    }
    return wrap(text);
  }

  override applyFilter(operand: Value, filter: Node, scope: Environment): Value {
    const name = String((filter.callee ?? filter).value);
    const items = itemsOf(operand);
    const pairs = name === 'dictsort' ? this.#numericKeyPairs.get(operand) : undefined;
    if (pairs !== undefined) return pairs;
    if (name === 'string') return wrap(pythonStr(operand));
    if (name === 'default' && filter.callee === undefined) return operand.type === 'UndefinedValue' ? wrap('') : operand;
    if (TEXT_FILTERS.has(name) && typeof operand.value !== 'string') return super.applyFilter(wrap(pythonStr(operand)), filter, scope);
    if (LIST_FILTERS.has(name) && operand.value == null) return wrap(name === 'length' ? 0 : name === 'join' ? '' : []);
    if (items === undefined) return super.applyFilter(operand, filter, scope);
    if (name === 'min' || name === 'max') return wrap(Math[name](...items.map(({ value }) => Number(value))));
    if ((name === 'first' || name === 'last') && items.length === 0) return wrap(undefined);
    const [mapped] = filter.args ?? [];
    if (name === 'map' && mapped?.type === 'StringLiteral')
      return list(items.map((item) => this.applyFilter(item, { type: 'Identifier', value: mapped.value }, scope)));
    return super.applyFilter(operand, filter, scope);
  }

  #binary(node: Node, scope: Environment): Value {
    const operator = node.operator?.value ?? '';
    if (operator === 'and' || operator === 'or') return super.evaluate(node, scope);
    const left = this.evaluate(node.left, scope);
    const right = this.evaluate(node.right, scope);
    const result = applyOperator(operator, left, right);
    return result === undefined ? super.evaluate({ ...node, left: constant(left), right: constant(right) }, scope) : wrap(result);
  }

  /** The library's keys are strings. The pairs of a mapping with numbers as keys are kept beside it. */
  #mapping(node: Node, scope: Environment): Value {
    const pairs = Array.from(
      node.value as Map<Node, Node>,
      ([key, item]) => [this.evaluate(key, scope), this.evaluate(item, scope)] as const,
    );
    const mapping = super.evaluate({ ...node, value: pairs.map(([key, item]) => [constant(wrap(pythonStr(key))), constant(item)]) }, scope);
    if (pairs.length > 0 && pairs.every(([key]) => typeof key.value === 'number'))
      this.#numericKeyPairs.set(mapping, list(pairs.toSorted(([a], [b]) => Number(a.value) - Number(b.value)).map((pair) => list(pair))));
    return mapping;
  }

  #member(node: Node, scope: Environment): Value {
    if (node.computed !== true || node.property?.type === 'SliceExpression') return super.evaluate(node, scope);
    const object = this.evaluate(node.object, scope);
    const key = this.evaluate(node.property, scope);
    if (object.value == null || key.value == null) return wrap(undefined);
    const property = object.value instanceof Map ? wrap(pythonStr(key)) : key;
    return super.evaluate({ ...node, object: constant(object), property: constant(property) }, scope);
  }

  #call(node: Node, scope: Environment): Value {
    const { callee, args = [] } = node;
    if (callee?.type !== 'MemberExpression') return super.evaluate(node, scope);
    const object = this.evaluate(callee.object, scope);
    // A schema may have a key named `items`, which must not hide the method.
    const method = object.value instanceof Map ? object.builtins?.get(String(callee.property?.value)) : undefined;
    if (method !== undefined) return super.evaluate({ ...node, callee: constant(method) }, scope);
    return (
      callMethod(callee.property?.value, object, () => args.map((arg) => this.evaluate(arg, scope))) ??
      super.evaluate({ ...node, callee: { ...callee, object: constant(object) } }, scope)
    );
  }

  /** The library iterates over neither undefined values nor the pairs of a list of tuples. */
  #iterable(node: Node | undefined, scope: Environment): Node {
    if (node?.type === 'SelectExpression') return { ...node, lhs: this.#iterable(node.lhs, scope) };
    const given = this.evaluate(node, scope);
    const items = given.value == null ? [] : itemsOf(given);
    return constant(
      items === undefined ? given : list(items.map((item) => (item.type === 'TupleValue' ? list(itemsOf(item) ?? []) : item))),
    );
  }
}

const GLOBALS = ['true', 'false', 'none', 'True', 'False', 'None', 'raise_exception', 'range', 'strftime_now'];

/** The library sets up its globals only in `Template.render`, so a template that returns them is the way to get them. */
function libraryGlobals(): Environment {
  const scope = new Environment();
  const keep = (...values: unknown[]): void => {
    for (const [index, name] of GLOBALS.entries()) {
      const value = values[index];
      // A function takes the library's values already, so it replaces the wrapper that would convert them.
      scope.setVariable(name, Object.assign(wrap(value ?? null), { value }));
    }
  };
  new Template(`{{ keep(${GLOBALS.join(', ')}) }}`).render({ keep });
  return scope;
}

/** @throws SyntaxError for a template that cannot be parsed. The result throws whatever the template raises. */
export function compileTemplate(source: string, maxSteps = MAX_STEPS): Render {
  // The library parses no test with an argument. `is true` means the same.
  const program = new Template(source.replaceAll(/(?<= is (?:not )?)sameas (?=true|false|none)/g, '')).parsed;
  const globals = libraryGlobals();
  return (variables) => {
    const scope = new Environment(globals);
    for (const [name, value] of Object.entries(variables)) scope.setVariable(name, withNumbers(wrap(value), value));
    const interpreter = new PythonInterpreter(scope);
    interpreter.stepsLeft = maxSteps;
    return pythonStr(interpreter.evaluate(program, scope));
  };
}
