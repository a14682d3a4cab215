---
- name: Install the headrace package for its CLI
  ansible.builtin.include_role:
    name: headrace_install
  vars:
    headrace_install_package_file: >-
      {{ headrace_package_file | default(__headrace_connect_cluster.headrace_package_file)
         | default('', true) }}
    headrace_install_package_repository: >-
      {{ __headrace_connect_cluster.headrace_package_repository | default('', true) }}
    headrace_install_package_version: >-
      {{ __headrace_connect_cluster.headrace_package_version | default('', true) }}
    headrace_install_package_key: "{{ __headrace_connect_cluster.headrace_package_key | default('', true) }}"
    headrace_install_package_proxy: >-
      {{ __headrace_connect_cluster.headrace_package_proxy | default('', true) }}
  when: inventory_hostname not in groups['headrace']

- name: Check for Java 17 or newer
  ansible.builtin.shell: &java # noqa: risky-shell-pipe
    cmd: command -v openssl && /usr/bin/java -version 2>&1 | grep -E 'version "(1[7-9]|[2-9][0-9])'
  register: __headrace_connect_java
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install Java
  when: __headrace_connect_java.rc != 0 and not ansible_check_mode
  block:
    - name: Install Java from the host's repositories
      ansible.builtin.package:
        name: ["{{ headrace_connect_java_package }}", openssl, tar, diffutils]
        update_cache: true
      environment:
        NEEDRESTART_SUSPEND: "1"

    - name: Check the installed version of Java
      ansible.builtin.shell: *java # noqa: risky-shell-pipe
      changed_when: false
  rescue:
    - name: Report the missing Java runtime
      ansible.builtin.fail:
        msg: >-
          {{ headrace_connect_java_package }} did not provide Java 17 or newer as /usr/bin/java; set
          headrace_connect_java_package ({{ ansible_failed_result.msg | default('') }})

- name: Create the service user
  ansible.builtin.user:
    name: headrace-connect
    system: true
    home: /var/lib/headrace-connect
    create_home: false
    shell: /usr/sbin/nologin

- name: Create the directories
  # setgid: new files inherit the group, so that the worker can read them.
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: headrace-connect
    mode: "02750"
  loop: [/opt/headrace-connect, "{{ __headrace_connect_staged }}/login", "{{ __headrace_connect_secrets }}"]

- name: List the installed runtimes and plugins
  ansible.builtin.command: find /opt/headrace-connect -maxdepth 1
  register: __headrace_connect_present
  changed_when: false
  check_mode: false

- name: Install the runtime and the plugins beside the running versions
  vars:
    __headrace_connect_missing: >-
      {{ __headrace_connect_files | zip(__headrace_connect_directories)
         | rejectattr(1, 'in', __headrace_connect_present.stdout_lines) }}
  block:
    - name: Copy the archives
      ansible.builtin.copy:
        src: "{{ item.0 }}"
        dest: "{{ item.1 }}.tar"
        mode: "0644"
      loop: "{{ __headrace_connect_missing }}"
      loop_control:
        label: "{{ item.1 | basename }}"
      diff: false

    - name: Unpack the archives
      # The directory appears only once it is complete.
      ansible.builtin.shell:
        cmd: |
          set -e
          umask 022
          directory={{ item.1 | quote }}
          mkdir -p "$directory.new"
          tar --extract --touch --file "$directory.tar" --directory "$directory.new"
          sync --file-system "$directory.new"
          mv "$directory.new" "$directory"
          rm "$directory.tar"
      loop: "{{ __headrace_connect_missing }}"
      loop_control:
        label: "{{ item.1 | basename }}"
      changed_when: true
