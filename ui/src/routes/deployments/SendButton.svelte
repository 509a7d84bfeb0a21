<script lang="ts">
  import { INEXACT_NUMBER, inexactNumberInText } from '#contract/deployments/inexact-number.ts';
  import type { EntityKind } from '#contract/deployments/turns.ts';
  import { parseJson } from '#contract/json-value.ts';
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useSession } from '../../app/context.ts';
  import { asProblem, GridProblem, UNREACHABLE } from '../../live/problem.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import TextField from '../../parts/TextField.svelte';

  /** Sends a message to `entity`, or else to one that the user names. `onreply` receives the text to show. */
  interface Props {
    at: DeploymentAddress;
    kinds: readonly EntityKind[];
    entity?: { kind: string; id: string };
    onreply: (reply: string | null) => void;
  }
  const { at, kinds, entity, onreply }: Props = $props();
  const { http } = useSession();
  const draft = $state({ kind: '', id: '', message: '', payload: '' });
  let dialog: Confirm;

  const kind = $derived(kinds.find(({ name }) => name === (entity?.kind ?? draft.kind)) ?? kinds[0]);
  const messages = $derived([...(kind?.asks ?? []), ...(kind?.tells ?? [])]);
  const message = $derived(messages.find((name) => name === draft.message) ?? messages[0] ?? '');
  const optionsOf = (names: readonly string[]) => names.map((value) => ({ value, text: value }));

  /** The text is sent as it is, because `JSON.stringify` would change -0. */
  function payload(): string {
    const text = draft.payload.trim();
    if (text !== '' && parseJson(text) === undefined)
      throw new GridProblem({ code: 'BAD_REQUEST', path: 'payload', message: 'this is not valid JSON', fix: 'Put texts and keys in double quotes.' });
    const inexact = inexactNumberInText(text);
    if (inexact !== undefined) throw new GridProblem({ code: 'BAD_REQUEST', message: inexact, ...INEXACT_NUMBER });
    return text;
  }

  async function send(): Promise<void> {
    onreply(null);
    const calls = [{ message, encoded: { text: payload(), asJson: true as const } }];
    const [outcome] = (await http.callEntity(at, entity ?? { kind: kind?.name ?? '', id: draft.id }, { calls, timeoutMs: 30_000 })).outcomes;
    if (outcome?.error) throw new GridProblem(asProblem(outcome.error, UNREACHABLE));
    onreply(outcome ? JSON.stringify(parseJson(outcome.encoded ?? '') ?? null, null, 2) : 'There is no reply yet. The message stays in the mailbox.');
  }
</script>

<Button onclick={() => dialog.open()}>Send a message</Button>
<Confirm bind:this={dialog} title="Send a message to {entity ? 'this' : 'an'} entity" confirm="Send" look="solid" onconfirm={send}>
  {#if !entity}
    <SelectField label="Kind of entity" options={optionsOf(kinds.map(({ name }) => name))} bind:value={() => kind?.name ?? '', (name) => (draft.kind = name)} />
    <TextField label="Entity id" name="id" hint="A new id starts a new entity." required maxlength={200} bind:value={draft.id} />
  {/if}
  <SelectField label="Message" options={optionsOf(messages)} bind:value={() => message, (name) => (draft.message = name)} />
  <TextField label="Payload" name="payload" hint="Optional. JSON, such as &quot;text&quot; with its quotes." rows={4} bind:value={draft.payload} />
</Confirm>
