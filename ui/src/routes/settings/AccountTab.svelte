<script lang="ts">
  import { LOGIN_CODE_DAYS } from '#contract/agent/join-line.ts';

  import { useSession, useThemes } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import { reactive } from '../../live/reactive.svelte.ts';
  import Form from '../../parts/Form.svelte';
  import { dateTime } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import SelectField from '../../parts/SelectField.svelte';
  import LoginLines from './LoginLines.svelte';
  import { ROLE_DESCRIPTIONS } from './roles.ts';

  const session = useSession();
  const identity = reactive(session.identity);
  const source = usePolled(session.http.cliSource, () => [], 600_000);
  const themes = useThemes();
  const preference = reactive(themes.preference);

  let code = $state<string>();

  async function createCode(): Promise<void> {
    ({ code } = await session.http.createLoginCode(session.key));
  }

  const THEMES = [
    { value: 'system', text: 'Follow the system' },
    { value: 'dark', text: 'Dark' },
    { value: 'light', text: 'Light' },
  ] as const;
</script>

{#if identity.current}
  {const { name, tenant, role, keyId, models, gridKey, pin, expiresAt } = $derived(identity.current)}
  <dl class="properties">
    <dt>Signed in as</dt><dd>{name}</dd>
    <dt>Role</dt><dd>{role}. <span class="quiet">{ROLE_DESCRIPTIONS[role]}</span></dd>
    <dt>Tenant</dt><dd>{tenant}</dd>
    <dt>Models</dt><dd>{models?.join(', ') ?? 'all'}</dd>
    <dt>Key id</dt><dd><code>{keyId}</code></dd>
    <dt>Expires</dt><dd>{expiresAt === undefined ? 'never' : dateTime(expiresAt)}</dd>
    <dt>Grid key</dt><dd><code>{gridKey}</code></dd>
    {#if pin}<dt>Certificate pin</dt><dd><code>{pin}</code></dd>{/if}
  </dl>
{/if}
<div><SelectField label="Theme" hint="Stored in this browser." options={THEMES} bind:value={() => preference.current, (value) => themes.prefer(value)} /></div>
{#if identity.current && source.value}
  {const isSession = $derived(identity.current.session === true)}
  {const sso = $derived(isSession && source.value.hasSso)}
  {#snippet about()}
    <p class="quiet">
      This line installs the CLI and {sso ? 'signs you in through the identity provider' : 'logs it in with this browser’s key'}. It needs only curl. {sso ? 'Run it within 20 minutes.' : `It works once, within ${LOGIN_CODE_DAYS} days. Do not share it.`}
      {#if isSession && !sso}That key ends with this session; for lasting access, create an API key.{/if}
    </p>
  {/snippet}
  <div class="cli">
    <Section title="Command line">
      {#if sso || code !== undefined}
        {@render about()}
        <LoginLines source={source.value} key={session.key} {code} />
      {:else}
        <Form submit="Create a login line" onsubmit={createCode}>{@render about()}</Form>
      {/if}
    </Section>
  </div>
{/if}

<style>
  .cli p {
    margin-bottom: var(--sp-3);
  }
  .cli {
    max-width: 720px;
    margin-top: var(--sp-4);
  }
  div {
    max-width: 280px;
  }
</style>
