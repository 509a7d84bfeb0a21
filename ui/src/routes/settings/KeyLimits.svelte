<script lang="ts">
  import { onMount } from 'svelte';

  import type { KeySummary } from '#contract/api/access.ts';
  import { PERSON_SETTINGS } from '#contract/api/job-limits.ts';
  import type { KeyLimits } from '#contract/api/usage.ts';

  import { useSession } from '../../app/context.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { edited } from '../../parts/form/edited.ts';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import SettingFields from './SettingFields.svelte';

  /** The limits on one key's requests to models, and on the jobs of its person. */
  const { key, onsaved, onclose }: { key: KeySummary; onsaved: () => void; onclose: () => void } = $props();
  const { http } = useSession();

  const loading = new Action();
  let limits = $state<KeyLimits | null>(null);
  let before = {};
  onMount(() => void loading.run(async () => (limits = before = await http.keyLimits(key.id))));
  let fields = $state<SettingFields<typeof PERSON_SETTINGS>>();

  async function save(): Promise<void> {
    await http.changeKeyLimits(key.id, { ...fields?.change(), ...edited(before, { ...limits }) });
    onsaved();
    onclose();
  }
</script>

{#if limits}
  <Form submit="Save" onsubmit={save} oncancel={onclose}>
    <p class="quiet"><b>Jobs</b> of all keys and sign-ins named {key.name} in the tenant {key.tenant}</p>
    <SettingFields bind:this={fields} settings={PERSON_SETTINGS} values={key} />
    <p class="quiet"><b>Requests to models</b> with this key</p>
    <NumberField label="Requests per minute" name="requestsPerMinute" placeholder="no limit" min={1} bind:value={limits.requestsPerMinute} />
    <NumberField label="Tokens per minute" name="tokensPerMinute" placeholder="no limit" min={1} bind:value={limits.tokensPerMinute} />
    <NumberField label="Tokens per month" name="monthlyTokens" placeholder="no limit" min={1} bind:value={limits.monthlyTokens} />
  </Form>
{:else}
  {#if loading.problem}<Problem problem={loading.problem} />{:else}<Skeleton label="The limits are loading" rows={3} />{/if}
  <p><Button onclick={onclose}>Cancel</Button></p>
{/if}
