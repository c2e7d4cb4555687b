# Makes boxes of the hosts in the group "boxes". Run it where you run `sluice`, with the package beside it as sluice.deb.
# It needs sudo on the hosts, or -e ansible_become=false for root. With several deployments, export SLUICE_DEPLOYMENT.
- name: Enroll boxes
  hosts: boxes
  become: true
  gather_facts: false
  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: sluice.deb
        dest: /root/sluice.deb
        mode: "0644"

    - name: Install it
      ansible.builtin.command:
        cmd: apt-get install -y /root/sluice.deb
        creates: /usr/bin/sluice

    - name: Look whether this is a box already
      ansible.builtin.stat:
        path: /opt/sluice/sluice/good
      register: box

    - name: Invite it
      ansible.builtin.command:
        cmd: sluice invite {{ inventory_hostname }} -expires 1h
      delegate_to: localhost
      become: false
      register: invitation
      no_log: true
      failed_when: false
      when: not box.stat.exists

    - name: Say why it can't be invited
      ansible.builtin.fail:
        msg: "{{ invitation.stderr }}"
      when: invitation.rc | default(0) != 0

    - name: Enroll it
      ansible.builtin.command:
        cmd: sluice enroll
        stdin: "{{ invitation.stdout }}"
      register: enrolment
      no_log: true
      failed_when: false
      when: not box.stat.exists

    - name: Say why it can't be enrolled
      ansible.builtin.fail:
        msg: "{{ enrolment.stderr }}"
      when: enrolment.rc | default(0) != 0

    - name: Accept the boxes, and give them their secrets
      ansible.builtin.command:
        cmd: sluice invite
      delegate_to: localhost
      become: false
      run_once: true
      changed_when: false
