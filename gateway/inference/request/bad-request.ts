import { GridError } from '#runtime/errors.ts';

/** An invalid request. Its message names the field, and every dialect shows it as it is. */
export class BadChatRequest extends GridError {
  /** The kind of fault, in OpenAI's terms. Dialects without error codes do not show it. */
  readonly openAiCode: string;

  constructor(openAiCode: string, param: string, message: string) {
    super('BAD_REQUEST', message, param === '' ? {} : { path: param });
    this.openAiCode = openAiCode;
  }
}

/** @throws BadChatRequest */
export function refuse(param: string, why: string): never {
  throw new BadChatRequest('invalid_value', param, `Invalid value for '${param}': ${why}.`);
}

export function unsupportedParameter(param: string, advice: string): BadChatRequest {
  return new BadChatRequest('unsupported_parameter', param, `Unsupported parameter: '${param}' is not supported by this grid. ${advice}`);
}

export function missingParameter(name: string, advice = ''): BadChatRequest {
  return new BadChatRequest('missing_required_parameter', name, `Missing required parameter: '${name}'.${advice}`);
}
