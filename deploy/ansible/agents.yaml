# Installs or upgrades the agent's Debian package on the hosts of the group corpgrid_agents, and enrols them (docs/operate/roll-out.md).
#
#   corpgrid_package    the file that `npm run build:deb` wrote
#   corpgrid_url        the grid's URL
#   corpgrid_pin        its pin, unless its certificate is from an authority
#   corpgrid_token      an enrolment token; only hosts that have not joined need it
#   corpgrid_settings   further lines of /etc/corpgrid/agent.conf, such as { CORPGRID_LIMIT_CORES: 4 }
#   corpgrid_wait       how many seconds the agent may take to connect (default: 120)
- name: Run the CorpGrid agent
  hosts: corpgrid_agents
  become: true
  gather_facts: false
  vars:
    copy: /var/cache/apt/archives/corpgrid-agent.deb
    # As the service's user, the CLI needs no control socket, which an admin may have disabled.
    cli: runuser -u corpgrid-agent -- /usr/bin/corpgrid
    configuration: /etc/corpgrid/agent.conf
    settings: "{{ {'CORPGRID_URL': corpgrid_url, 'CORPGRID_PIN': corpgrid_pin | default('none')} | combine(corpgrid_settings | default({})) }}"
  tasks:
    - name: Look for the installed package
      ansible.builtin.command: dpkg-query --show --showformat '${db:Status-Status} corpgrid-agent_${Version}_${Architecture}.deb' corpgrid-agent
      register: installed
      changed_when: false
      failed_when: false

    - when: installed.stdout != 'installed ' ~ corpgrid_package | basename
      block:
        - name: Copy the package
          ansible.builtin.copy:
            src: '{{ corpgrid_package }}'
            dest: '{{ copy }}'
            mode: '0644'
        - name: Install the package
          ansible.builtin.apt:
            deb: '{{ copy }}'
      always:
        - name: Remove the copy
          ansible.builtin.file:
            path: '{{ copy }}'
            state: absent

    - name: Write the settings
      ansible.builtin.copy:
        dest: '{{ configuration }}'
        content: |
          {% for name, value in settings | dictsort %}
          {{ name }}={{ value | string | to_json(ensure_ascii=False) }}
          {% endfor %}
        mode: '0600'
      diff: false
      register: written

    # The service runs only on a machine that has an identity of its own.
    - name: Look for a running agent
      ansible.builtin.command: systemctl is-active corpgrid-agent
      register: service
      changed_when: false
      failed_when: false

    - name: Add the token, which the service removes again
      ansible.builtin.lineinfile:
        path: '{{ configuration }}'
        line: CORPGRID_TOKEN={{ corpgrid_token }}
      no_log: true
      when: service.rc != 0 and corpgrid_token is defined

    - name: Start the agent
      ansible.builtin.shell: >-
        systemctl restart corpgrid-agent && systemctl is-active corpgrid-agent ||
        { journalctl --unit corpgrid-agent --lines 8 --output cat; exit 1; }
      when: service.rc != 0 or written.changed
      register: started
      until: started.rc == 0
      retries: 2

    - name: Confirm that the agent works
      when: not ansible_check_mode
      block:
        - name: Wait until the agent is connected
          ansible.builtin.command: '{{ cli }} agent status --json'
          register: status
          changed_when: false
          until: status.rc == 0 and (status.stdout | from_json).connected
          retries: '{{ (corpgrid_wait | default(120) | int / 5) | round(0, "ceil") | int }}'
          delay: 5
      rescue:
        - name: Read the agent's status and log
          ansible.builtin.shell: '{{ cli }} agent status 2>&1; journalctl --unit corpgrid-agent --lines 15 --output cat 2>&1'
          register: cause
          changed_when: false
          failed_when: false
        - name: Report why the agent is not connected
          ansible.builtin.fail:
            msg: "{{ ['The agent has not connected to ' ~ corpgrid_url] + cause.stdout_lines }}"
